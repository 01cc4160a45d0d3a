# This workflow passes actionlint, but has not run on a forge yet.
name: Long checks

on:
  schedule:
    - cron: "43 1 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: long-checks-${{ github.ref }}

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        step: [macos, pods, memory, search, coverage, actors, hunt, arm64]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the pinned toolchain
        run: rustup toolchain install
      # The step `arm64` enters a user namespace, where root has no special rights to others' files.
      - name: Let root reach the checkout and the toolchain
        run: chmod o+rx "$HOME"
      - name: Run the check, as root for those that need cgroups or namespaces
        run: |
          sudo env "PATH=$PATH" "CARGO_HOME=$HOME/.cargo" "RUSTUP_HOME=$HOME/.rustup" \
            GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory "GIT_CONFIG_VALUE_0=$PWD" \
            CARGO_INCREMENTAL=0 cargo xtask long-checks --install ${{ matrix.step }}
