#!/bin/bash
# Debian hosts with real systemd, in namespaces: host1 to host4, and the administrator's machine "admin", whose user "sre" reaches the
# others with ssh and sudo. They have a network of their own, and no way out of it. They share one kernel, and so one boot id.
#
#   LAB=<folder> BASE=<folder> hosts.sh up TARBALL…    boots them; npm finds these tarballs' dependencies in its cache
#   LAB=<folder> hosts.sh on host1 'COMMAND'           runs a command as root
#   LAB=<folder> hosts.sh sre 'COMMAND'                runs a command as the administrator
#   LAB=<folder> BASE=<folder> hosts.sh reinstall host1
#   LAB=<folder> hosts.sh crash host1 | boot host1 | down
#
# It needs root, cgroup2, and Debian's debootstrap, systemd-container and iproute2. BASE keeps a base system of 700 MB between runs.
set -euo pipefail
self=$(realpath "$0")
cgroup=$(findmnt -nt cgroup2 -o TARGET | head -1)$(sed -n 's/^0:://p' /proc/self/cgroup)/varve-lab-$(cksum <<<"$LAB" | cut -d' ' -f1)
hosts=(host1 host2 host3 host4 admin)

within() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < end)) || return 1
    sleep 1
  done
}

# The command joins the host's cgroup first, so that it ends with the host.
on() {
  local init
  init=$(head -1 "$cgroup/$1/payload/init.scope/cgroup.procs") && mkdir -p "$cgroup/$1/payload/login" || return 1
  (
    echo $BASHPID >"$cgroup/$1/payload/login/cgroup.procs"
    exec nsenter --all --target "$init" env -i HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -c "cd; $2"
  )
}

sre() {
  on admin "exec runuser -l sre -c $(printf %q "[ ! -e varve-cluster/admin/env ] || . varve-cluster/admin/env; $1")"
}

base() {
  [ ! -e "$BASE/etc/ssh/ssh_known_hosts" ] || return 0
  debootstrap --variant=minbase bookworm "$BASE" >/dev/null
  printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$BASE/usr/sbin/policy-rc.d"
  cp /etc/hosts "$BASE/etc/"
  cp /etc/apt/apt.conf.d/* "$BASE/etc/apt/apt.conf.d/"
  # This machine's temporary folder need not exist in there.
  TMPDIR=/tmp chroot "$BASE" sh -ec 'apt-get update -qq; DEBIAN_FRONTEND=noninteractive apt-get install -qqy --no-install-recommends \
    systemd systemd-sysv dbus sudo openssh-server iproute2 procps curl kcat amqp-tools openssl prometheus' >/dev/null
  rm -rf "$BASE"/var/cache/apt/* "$BASE"/var/lib/apt/lists/*_*
  cp -L "$(command -v node)" "$BASE/usr/bin/node"
  mkdir -p "$BASE/usr/lib/node_modules"
  cp -a "$(dirname "$(realpath "$(command -v npm)")")/.." "$BASE/usr/lib/node_modules/npm"
  ln -sf ../lib/node_modules/npm/bin/npm-cli.js "$BASE/usr/bin/npm"
  # shellcheck disable=SC2016
  TMPDIR=/tmp chroot "$BASE" sh -ec 'useradd -m -s /bin/bash sre; echo "sre ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/sre; : >/etc/machine-id
    runuser -l sre -c "mkdir -m 700 .ssh; ssh-keygen -qN \"\" -t ed25519 -f .ssh/id_ed25519; cp .ssh/id_ed25519.pub .ssh/authorized_keys"
    systemctl -q enable systemd-networkd; systemctl -q disable prometheus
    echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts'
}

boot() {
  mkdir -p "$cgroup/$1"
  (
    echo $BASHPID >"$cgroup/$1/cgroup.procs"
    exec setsid nsenter --net --target "$(cat "$LAB/net.pid")" unshare --mount --cgroup --pid --fork --mount-proc bash "$self" nspawn "$1"
  ) </dev/null >>"$LAB/$1.log" 2>&1 &
  within 300 on "$1" 'systemctl is-active multi-user.target'
}

# Runs in namespaces of its own. The veth pair of a crashed host goes away a moment after its processes, so a failure is retried.
nspawn() {
  mount -t tmpfs none /run && mount -t tmpfs none /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup
  until SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn -qb -D "$LAB/$1" -M "$1" --keep-unit --register=no --console=passive \
    --network-bridge=br0 --resolv-conf=off --link-journal=no; do
    find /sys/fs/cgroup/payload -depth -type d -delete || true
    sleep 1
  done
}

# Kills a host's processes, or those of all hosts. The page cache survives.
crash() {
  [ -d "$cgroup/${1:-}" ] || return 0
  echo 1 >"$cgroup/${1:-}/cgroup.kill"
  within 60 find "$cgroup/${1:-}" -depth -type d -delete
}

reinstall() {
  local root=$LAB/$1 part i
  crash "$1"
  rm -rf --one-file-system "$root"
  mkdir "$root"
  # Hard links save time and space: change no file of the base system under /usr in place.
  for part in "$BASE"/*; do
    { [ "${part##*/}" = usr ] && cp -al "$part" "$root/" 2>/dev/null; } || cp -a "$part" "$root/"
  done
  cp -a "$LAB/npm" "$root/root/.npm"
  printf 'offline=true\naudit=false\nregistry=%s\n' "$(npm config get registry)" >"$root/root/.npmrc"
  echo "$1" >"$root/etc/hostname"
  echo '127.0.0.1 localhost' >"$root/etc/hosts"
  for i in "${!hosts[@]}"; do
    echo "10.77.0.$((i + 1)) ${hosts[i]}" >>"$root/etc/hosts"
    [ "${hosts[i]}" != "$1" ] ||
      printf '[Match]\nName=host0\n[Network]\nAddress=10.77.0.%s/24\nLinkLocalAddressing=no\n' $((i + 1)) >"$root/etc/systemd/network/10-lab.network"
  done
  boot "$1"
}

up() {
  local tarball host
  base
  mkdir -p "$LAB" "$cgroup/net"
  for tarball in "$@"; do
    npm install --silent --ignore-scripts --cache "$LAB/npm" --global --prefix "$LAB/scratch" "$tarball"
    rm -rf "$LAB/scratch"
  done
  (
    echo $BASHPID >"$cgroup/net/cgroup.procs"
    echo $BASHPID >"$LAB/net.pid"
    exec setsid unshare --net sh -c 'ip link add br0 up type bridge; exec sleep infinity'
  ) </dev/null &>/dev/null &
  # shellcheck disable=SC2016
  within 20 sh -c 'nsenter --net --target "$(cat "$0")" ip link show br0' "$LAB/net.pid"
  for host in "${hosts[@]}"; do reinstall "$host"; done
}

down() {
  crash
  rm -rf --one-file-system "$LAB"
}

"$@"
