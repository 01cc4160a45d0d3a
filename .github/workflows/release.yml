# This workflow passes actionlint, but has not run on a forge yet.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - { machine: x86_64, command: release }
          - { machine: aarch64, command: long-checks arm64 }
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build released versions from the history.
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
      - name: Check and build the release, as root for the tests that mount disks
        run: |
          sudo env "PATH=$PATH" "CARGO_HOME=$HOME/.cargo" "RUSTUP_HOME=$HOME/.rustup" \
            GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory "GIT_CONFIG_VALUE_0=$PWD" \
            CARGO_INCREMENTAL=0 cargo xtask ${{ matrix.command }} --install
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.machine }}
          path: target/files
          if-no-files-found: error

  # Only this job may write to the repository, and it runs none of the project's code.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: parts
      - name: Join the files of both machines, and their checksums
        run: |
          mkdir files
          mv parts/*/quorate[-_]* files
          cat parts/*/SHA256SUMS >files/SHA256SUMS
          cd files
          sha256sum --check --strict SHA256SUMS
      - name: Create a draft, which a maintainer publishes
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tar --extract --wildcards --to-stdout --file files/quorate-*-x86_64-linux.tar.gz '*/CHANGELOG.md' |
            awk '/^## /{ sections++; next } sections == 1' >notes.md
          gh release create "$GITHUB_REF_NAME" files/* --draft --verify-tag --notes-file notes.md
