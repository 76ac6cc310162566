name: CI

on:
  push:
    branches: [main]
  pull_request:
  # Internals of Node.js can change in a minor release, so the workflow also runs every Monday.
  schedule:
    - cron: '17 4 * * 1'

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: All checks on Node.js 24
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # .ci/run expects Debian and root. The network namespaces of the full tests need a privileged container, and the
    # tests that kill processes need an init process to reap them.
    container:
      image: node:24-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          # The interoperability tests build earlier versions from the git history.
          fetch-depth: 0
          persist-credentials: false
      - name: Trust the checkout, which belongs to another user than the container's root
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # With micromamba, .ci/run also installs kube-apiserver, etcd and Docker Compose.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run all checks
        run: bash .ci/run

  versions:
    name: npm test on Node.js ${{ matrix.node }}
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 26]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
          check-latest: true
      - run: npm ci
      - run: npm test
      # docs/contributing/internals.md says what each of these files covers.
      - name: Test the uses of internals that npm test leaves out
        run: >-
          npx vitest run --config vitest.full.config.ts
          test/integration/http/http-shared-feeds.test.ts
          test/integration/http/web-server-responses.test.ts
          test/integration/rpc/accepted-sockets.test.ts
          test/integration/streams/form-files.test.ts
          test/process/calls/import-context.test.ts
          test/process/shutdown/nest-shutdown.test.ts
          test/process/stalls/blocking-reader.full.test.ts

  # The full tests need Linux, so these jobs run the commands that a new user tries first.
  platforms:
    name: ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: macOS
            runner: macos-latest
          - name: Windows
            runner: windows-latest
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          check-latest: true
      - run: npm ci
      - run: npm run demo
      - run: npm test
      - run: npm run bench
