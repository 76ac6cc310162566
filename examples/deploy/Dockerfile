# Build from the root of this repository: docker compose -f examples/deploy/compose.yaml up --build
FROM node:24-slim
WORKDIR /app
COPY package.json package-lock.json tsconfig.json tsup.config.ts ./
# Copy the sources first, because `npm ci` also builds the package.
COPY src src
RUN npm ci
COPY examples examples
# This is the image's user `node`. Kubernetes can verify `runAsNonRoot` only for a numeric user.
USER 1000:1000
# Use the exec form. With the shell form or npm, a shell could keep SIGTERM from reaching Node.js.
CMD ["node", "--import", "tsx", "examples/deploy/server.ts"]
