# Build from the root of this repository: docker compose -f examples/deploy/compose.yaml up --build
FROM node:26-slim
WORKDIR /app
COPY package.json package-lock.json tsconfig.json ./
RUN npm ci --include=dev --ignore-scripts
COPY src src
COPY examples/deploy examples/deploy
# Compile the programs now, because a TypeScript loader would take memory in every container.
RUN npx esbuild examples/deploy/server.ts examples/deploy/gateway.ts --bundle --packages=external --platform=node --format=esm --outdir=.
# This is the image's user `node`. Kubernetes can verify `runAsNonRoot` only for a numeric user.
USER 1000:1000
# Use the exec form. With the shell form or npm, a shell could keep SIGTERM from reaching Node.js.
CMD ["node", "server.js"]
