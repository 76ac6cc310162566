# Three containers of one service, and an HTTP gateway. The service name is the seed: Docker's DNS resolves it to all of
# the service's containers. Compose takes the two secrets from your shell, or from a .env file next to this file.
x-environment: &environment
  SHOAL_CLUSTER: shop
  SHOAL_SEEDS: dns://greeter:7946
  SHOAL_BIND: 0.0.0.0:7946
  SHOAL_RPC_BIND: 0.0.0.0:7947
  SHOAL_HEALTH_BIND: 0.0.0.0:8080
  SHOAL_KEYS: ${SHOAL_KEYS:?generate a key with openssl rand -base64 32}
  SHOAL_OPERATOR_TOKENS: ${SHOAL_OPERATOR_TOKENS:?generate a token with openssl rand -hex 32}
  DRAIN_MS: "10000"

x-container: &container
  build:
    context: ../..
    dockerfile: examples/deploy/Dockerfile
  environment: *environment
  # These ports are not published on the host. Gossip uses the same port number for UDP and TCP.
  expose:
    - "7946/udp"
    - "7946/tcp"
    - "7947/tcp"
  # Graceful shutdown: 10 s for HTTP requests in the gateway, 10 s to drain calls, 2 s to announce the leave, 10 s for
  # stop hooks, plus a margin.
  stop_grace_period: 45s
  healthcheck:
    # Each probe starts Node.js, which is slow on a busy host. Loading `fetch` would take even longer.
    test: ["CMD", "node", "-e", "http.get('http://127.0.0.1:8080/ready', (r) => process.exit(r.statusCode === 200 ? 0 : 1))"]
    interval: 5s
    timeout: 5s
    start_period: 10s
    retries: 3
  cap_drop: [ALL]
  restart: unless-stopped

services:
  greeter:
    <<: *container
    deploy:
      replicas: 3
  gateway:
    <<: *container
    command: ["node", "gateway.js"]
    ports:
      - "127.0.0.1:3000:3000"
