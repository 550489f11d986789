# Plays unseen seeds of the generators every night. The log ends with a replay line for each failure.
name: New seeds

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Root lets it install packages and cut the power of loop devices.
  seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: sudo chown -R root . && sudo bash .ci/debian-packages
      - run: sudo env "PATH=$PATH" npm run test:seeds -- 60
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures
          path: |
            out/checks
            varve-torture
