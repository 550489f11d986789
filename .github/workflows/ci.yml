name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # Root lets it install packages, mount images and make network namespaces.
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: sudo chown -R root . && sudo env "PATH=$PATH" bash .ci/run
      - name: Keep each check's log, and the durations of the test files
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: checks
          path: out/checks

  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
        node: [20, 22, 24, latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm ci
      - run: npm test

  pack:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - name: Install zig, which builds the addon for every target
        run: |
          python3 -m pip install --target "$RUNNER_TEMP/zig" ziglang==0.17.1
          echo "ZIG=$RUNNER_TEMP/zig/ziglang/zig" >> "$GITHUB_ENV"
      - run: npm ci --ignore-scripts
      - run: node --input-type=module --eval "(await import('./test/package/workspace.mjs')).copyProject('out/project')"
      - run: npm run tarball && mv varve-*.tgz out/project/varve.tgz
      - uses: actions/upload-artifact@v4
        with:
          name: project
          path: out/project

  # A user's project with the tarball in it. The repository is not checked out.
  install:
    needs: pack
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-latest, windows-latest]
        node: [20, latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: project
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm install --ignore-scripts ./varve.tgz
      - run: npx jest jest.test.js
      - run: npx vitest run vitest.test.mjs
      - run: node --test node.test.mjs
      - run: node dev-cluster.mjs
      - name: The shipped addons load, with glibc and musl
        if: runner.os == 'Linux'
        run: |
          format='node node_modules/varve/scripts/varve.mjs format --id 1 --cluster-id ci --data'
          sh -c "$format glibc"
          docker run --rm -v "$PWD:/project" -w /project node:24-alpine sh -c "$format musl"
