#!/bin/sh
# Runs as root before each start of a node, and creates its data directory on a new disk.
#   prepare-data.sh CONFIGURATION DATA-DIRECTORY MOUNT-POINT
set -eu
config=$1 volume=$3
# A path that ends in a slash would lead through a symbolic link.
data=$(realpath --no-symlinks --canonicalize-missing "$2")

# The prefix makes the line an error in the journal.
fail() {
  echo "<3>varve: $1" >&2
  exit 1
}

# Otherwise the cluster would refill the node on the disk below, and give up the replicas on the volume.
# The host's mounts count: in the service's own namespace, every writable directory is a mount point.
[ "$volume" = / ] || findmnt --task 1 --mountpoint "$volume" >/dev/null ||
  fail "nothing is mounted at $volume, where $data was installed. Mount it. If it is gone for good, delete $(dirname "$0")/$(basename "$config" .yaml).volume and run install.sh"
if [ ! -d "$data" ]; then
  grep -q '^manualFounding: *true' "$config" ||
    fail "$data is missing, and empty nodes could found a second cluster. Mount its volume, or for a new disk add \"manualFounding: true\" to $config"
  umask 022
  mkdir -p "$(dirname "$data")"
  mkdir -m 700 "$data"
fi
# As with StateDirectory=. No symbolic link is followed, since the service may have made it.
if [ -L "$data" ] || [ "$(stat -c %U "$data")" = varve ]; then exit 0; fi
# A mistyped path may name a directory of something else, which keeps its owner.
if [ -e "$data/meta.json" ]; then
  chown -hR varve:varve "$data"
elif [ -z "$(find "$data" -mindepth 1 -maxdepth 1 ! -name 'before-*' ! -name lost+found)" ]; then
  chown -h varve:varve "$data"
fi
