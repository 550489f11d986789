# Checks and builds the release of a tag, and keeps it as an artifact of the run. It publishes nothing: see CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  # As root, so that the tests that mount images are not skipped.
  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # The rolling upgrade builds the previous release from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: sudo apt-get update && sudo apt-get install -y doctest-dev debootstrap systemd-container
      - run: python3 -m pip install --target "$RUNNER_TEMP/zig" ziglang==0.17.1
      - run: sudo chown -R root . && sudo env "PATH=$PATH" "ZIG=$RUNNER_TEMP/zig/ziglang/zig" npm run release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: out/release
          if-no-files-found: error
      - name: Keep each check's log
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: release-checks
          path: out/checks
