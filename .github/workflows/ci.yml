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
    name: All checks on Node.js 26
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # .ci/run expects Debian and root. The network namespaces of the full tests need a privileged container, and the
    # tests that kill processes need an init process to reap them.
    container:
      image: node:26-bookworm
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
          node-version: 26
          check-latest: true
      - run: npm ci
      - run: npm run demo
      - run: npm test
      - run: npm run bench
