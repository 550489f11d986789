#!/bin/sh
# Installs one host's folder of "varve cluster init" in /etc/varve, and starts its nodes with systemd. Run it as root.
# A later run updates the files that you have not edited on the host, and the nodes' certificates. It restarts no node.
# It stops the nodes that the file "retired" lists, but only if the cluster has removed them, and it deletes no data.
#
#   install.sh [--restore BACKUP]
#
# With --restore, the folder is one of "varve cluster init --from". The files and data of the host's former cluster are moved aside, and
# the host of node 1 reads the backup, which is a directory or the URL of an object store.
set -eu
umask 022
config=/etc/varve
units=/etc/systemd/system

fail() {
  echo "install.sh: $1" >&2
  exit 1
}

data_of() {
  sed -n 's/^data: *\(\/[A-Za-z0-9_./-]*\) *$/\1/p' "$1"
}

cluster_of() {
  sed -n 's/^clusterId: *"\{0,1\}\([A-Za-z0-9_.-]*\).*/\1/p' "$1"
}

is_retired() {
  [ -f retired ] && grep -qw "$1" retired
}

# The lines that an installed configuration needs for sharing its listeners' ports with added nodes.
missing_lines() {
  [ -e "$config/$1" ] || return 0
  sed -n 's/^\([a-z]*\)\.sharePort: true.*/\1/p' "$1" | while read -r listener; do
    if grep -q "^${listener}[:.]" "$config/$1" && ! grep -q "^$listener\.sharePort:" "$config/$1"; then
      echo "$listener.sharePort: true"
    fi
  done
}

# Prints the ids of the cluster's nodes, as the installed node $1 learns them from the controller.
members() {
  address=$(sed -n 's/^  varve: "\{0,1\}\([^"[:space:]]*\).*/\1/p' "node-$1.yaml")
  varve cluster describe --json --broker "$address" --tls-ca-file "$config/ca.pem" \
    --tls-cert-file "$config/node-$1.pem" --tls-key-file "$config/node-$1.key" |
    node -p 'JSON.parse(fs.readFileSync(0)).nodes.map(({ id }) => id).join(" ")' 2>/dev/null
}

# Whether an installed file is an earlier version of this folder's. So an outdated copy of the folder never replaces a newer file.
is_unedited() {
  grep -qsxF "$(cd "$config" && sha256sum "$1")" versions.sha256
}

# The mount point of the file system on which a directory is, or would be created.
volume_of() {
  if [ -e "$1" ]; then findmnt --noheadings --output TARGET --target "$1" | tail -n 1; else volume_of "$(dirname "$1")"; fi
}

# Whether a path is a symbolic link that root has not made. The service can put one in the place of its data directory.
is_foreign_link() {
  [ -n "$(find "$(realpath --no-symlinks --canonicalize-missing "$1")" -maxdepth 0 -type l ! -user "$(id -u)" 2>/dev/null)" ]
}

# Creates a data directory, or gives an empty one to the service. One with files keeps its owner, since the path may be mistyped.
create_data() {
  ! is_foreign_link "$1" || fail "$1 is a symbolic link that root does not own. If it is yours, run: sudo chown -h root $1"
  [ -n "$(find "$1/" -mindepth 1 -maxdepth 1 ! -name 'before-*' ! -name lost+found 2>/dev/null)" ] ||
    install -d -m 700 -o varve -g varve "$1"
}

# Renames a directory. A mount point or root's link to another disk must stay, so its contents are moved into a folder there.
move_aside() {
  if ! is_foreign_link "$1" && { [ -L "$1" ] || mountpoint -q "$1"; }; then
    mkdir "$1/$2"
    find "$1/" -mindepth 1 -maxdepth 1 ! -name 'before-*' ! -name lost+found -exec mv -t "$1/$2" {} +
    echo "moved the contents of $1 to $1/$2"
  else
    mv -T "$1" "$1.$2"
    echo "moved $1 to $1.$2"
  fi
}

# Whether a data directory is that of a founded node of this folder's cluster.
is_founded() {
  grep -qsF "\"clusterId\":\"$cluster\"" "$1/meta.json" && [ -e "$1/founding.json" ] && [ ! -e "$1/unfinished.json" ]
}

is_of_other_cluster() {
  for installed in "$config"/node-*.yaml; do
    if [ -e "$installed" ] && [ "$(cluster_of "$installed")" != "$cluster" ]; then return 0; fi
  done
  return 1
}

# Makes room for the restored cluster, and restores its first node. A repeated run continues, and leaves a restored node alone.
restore() {
  [ -f restored-from ] || fail "--restore needs a folder of \"varve cluster init --from\""
  needs_backup=false
  if [ -f node-1.yaml ] && ! is_founded "$(data_of node-1.yaml)"; then needs_backup=true; fi
  # After a lost disk, the backup would make node 1 a second cluster with the id of the running one.
  if "$needs_backup" && grep -qsxF "$cluster" "$config/restored"; then
    fail "this cluster has been restored before. For a new disk, omit --restore. To restore again, write a new folder with \"varve cluster init --from\". Nothing was changed"
  fi
  if "$needs_backup" || is_of_other_cluster; then
    [ -z "$(systemctl list-units --plain --no-legend --state=active,activating 'varve@*')" ] ||
      fail "nodes run on this host. First run: sudo systemctl stop varve.target. Nothing was changed"
  fi
  # The former cluster stays in place until the backup is known to be intact.
  if "$needs_backup"; then varve backup verify "$backup" || fail "cannot restore $backup. Nothing was changed"; fi
  aside=before-$(date -u +%Y%m%dT%H%M%SZ)
  if is_of_other_cluster; then
    for installed in "$config"/node-*.yaml; do
      unit=varve@$(basename "$installed" .yaml | cut -d- -f2).service
      systemctl disable --quiet "$unit"
      systemctl reset-failed "$unit" 2>/dev/null || true
      rm -f "$units/$unit.d/data.conf" "$units/$unit.d/volume.conf"
    done
    move_aside "$config" "$aside"
  fi
  for file in node-*.yaml; do
    data=$(data_of "$file")
    [ -e "$data/meta.json" ] || continue
    if ! grep -qF "\"clusterId\":\"$cluster\"" "$data/meta.json" || { [ "$file" = node-1.yaml ] && "$needs_backup"; }; then
      move_aside "$data" "$aside"
    fi
  done
  "$needs_backup" || return 0
  data=$(data_of node-1.yaml)
  create_data "$data"
  varve backup restore "$backup" --data "$data" --cluster-id "$cluster" --json >/dev/null
  echo "restored node 1 in $data"
}

backup=''
if [ $# -gt 0 ]; then
  { [ $# = 2 ] && [ "$1" = --restore ] && [ -n "$2" ]; } || fail "usage: install.sh [--restore BACKUP]"
  case $2 in
    /* | *://*) backup=$2 ;;
    *) backup=$PWD/$2 ;;
  esac
fi
cd "$(dirname "$0")"
[ "$(id -u)" = 0 ] || fail "run this as root"
for file in node-*.yaml; do
  [ -f "$file" ] || fail "run the copy that \"varve cluster init\" has put in this host's folder"
  [ -n "$(data_of "$file")" ] || fail "$file: data must be an absolute path, without quotes or spaces"
  cluster=$(cluster_of "$file")
done
id varve >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/varve --shell /usr/sbin/nologin varve
# The service has this search path, and cannot see home directories.
service_path=PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
env -i "$service_path" varve --version >/dev/null || fail "node and varve must be installed in /usr/bin or /usr/local/bin"
env -i "$service_path" runuser -u varve -- varve --version >/dev/null 2>&1 ||
  fail "the user varve cannot run varve, as after an install under umask 027. Run: sudo chmod -R go+rX $(npm root --global)"
if grep -q '^[a-z]*\.sharePort' node-*.yaml; then
  case $(varve node --help) in
    *share-port*) ;;
    *) fail "this host's varve is too old for this folder: upgrade it first" ;;
  esac
fi
[ -z "$backup" ] || restore
if [ -f restored-from ] && is_of_other_cluster; then
  fail "$config belongs to another cluster. To replace it with the restored one, add --restore BACKUP"
fi
# A certificate's first line holds its serial number. The installed file may have gained other CAs.
[ ! -e "$config/ca.pem" ] || grep -qxF "$(sed -n 2p ca.pem)" "$config/ca.pem" ||
  fail "$config belongs to another cluster: its ca.pem lacks this folder's CA"
for key in *.key; do
  [ ! -e "$config/$key" ] || cmp -s "$key" "$config/$key" || fail "$config/$key is another key: move it away to replace it"
done

wanted='' leaving=''
for id in $(printf '%s\n' node-*.yaml | sed -n 's/^node-\([0-9]*\)\.yaml$/\1/p' | sort -n); do
  if ! is_retired "$id"; then
    wanted="$wanted$id "
  elif [ -e "$config/node-$id.yaml" ]; then
    leaving="${leaving:+$leaving }$id"
  fi
done
first=${wanted%% *}
if [ -n "$leaving" ]; then
  present=$(members "$first") || fail "cannot ask node $first whether the cluster still needs node $leaving. Nothing was changed"
  for id in $leaving; do
    case " $present " in
      *" $id "*) fail "node $id is still a member. First run: varve node remove $(echo "$leaving" | tr ' ' ,). Nothing was changed" ;;
    esac
  done
fi
for id in $leaving; do
  systemctl disable --now "varve@$id.service"
  echo "stopped node $id. Its data directory, $(data_of "$config/node-$id.yaml"), is kept"
  # If the node returns, its directory may have to be created again.
  rm -f "$units/varve@$id.service.d/data.conf" "$units/varve@$id.service.d/volume.conf"
  mv "$config/node-$id.yaml" "$config/node-$id.yaml.retired"
done

install -d -m 750 -g varve "$config"
[ -z "$backup" ] || echo "$cluster" >"$config/restored"
must_restart=false
for id in $wanted; do
  file=node-$id.yaml
  [ -e "$config/$file" ] || [ ! -e "$config/$file.retired" ] || mv "$config/$file.retired" "$config/$file"
  lines=$(missing_lines "$file")
  [ -n "$lines" ] || continue
  is_unedited "$file" || printf '\n%s\n' "$lines" >>"$config/$file"
  if systemctl is-active --quiet "varve@$id.service"; then must_restart=true; fi
done
for file in *.pem *.key *.yaml; do
  id=${file#node-}
  if [ ! -f "$file" ] || is_retired "${id%.*}"; then continue; fi
  if [ -e "$config/$file" ] && [ -n "${file##node-*.pem}" ] && ! cmp -s "$file" "$config/$file"; then
    if ! is_unedited "$file"; then
      echo "kept $config/$file, which may have been edited here. To use this folder's, delete it and run this again"
      [ "$file" != "node-$first.yaml" ] || [ "$wanted" = "$first " ] || echo "  give this host's other nodes the same changes: they inherit none"
      continue
    fi
    case $file in
      node-*) echo "updated $config/$file, which applies from the node's next start" ;;
      *) echo "updated $config/$file" ;;
    esac
  fi
  if ! cmp -s "$file" "$config/$file" || ! runuser -u varve -- test -r "$config/$file"; then
    install -m 640 -g varve "$file" "$config/$file.new"
    mv "$config/$file.new" "$config/$file"
  fi
done

[ -e "$units/varve@.service" ] || install -m 644 varve@.service "$units"
[ -e "$units/varve.target" ] || install -m 644 varve.target "$units"
install -m 644 varve-started.service "$units"
install -m 644 prepare-data.sh "$config"
# A drop-in, since the installed unit may be an earlier release's, or edited.
install -d "$units/varve@.service.d"
# Releases that lack this flag never tell systemd that they have started.
case $(varve cluster init --help) in
  *--from*) type=notify ;;
  *) type='exec' ;;
esac
# Before version 246, systemd-notify may exit before systemd has found out which unit it speaks for.
[ "$(systemctl --version | sed -n '1s/^systemd \([0-9]*\).*/\1/p')" -ge 246 ] || type=simple
cat >"$units/varve@.service.d/host.conf" <<END
[Unit]
PartOf=varve.target
Before=varve-started.service

[Service]
Type=$type
NotifyAccess=all
TimeoutStartSec=infinity
RestartForceExitStatus=SIGHUP
END
set --
for id in $wanted; do
  unit=varve@$id.service
  set -- "$@" "$unit"
  data=$(data_of "$config/node-$id.yaml")
  [ -n "$data" ] || data=$(data_of "node-$id.yaml")
  if [ ! -e "$units/$unit.d/data.conf" ] && [ ! -e "$units/$unit.d/volume.conf" ]; then create_data "$data"; fi
  # Earlier releases wrote data.conf, with five lines. One with more has been edited.
  if [ -e "$units/$unit.d/data.conf" ] && [ "$(wc -l <"$units/$unit.d/data.conf")" = 5 ] &&
    ! grep -q '^ReadWritePaths=.* ' "$units/$unit.d/data.conf"; then
    rm "$units/$unit.d/data.conf"
  elif [ -e "$units/$unit.d/data.conf" ]; then
    sed -i "s|^ReadWritePaths=$data|ReadWritePaths=-$data|" "$units/$unit.d/data.conf"
  fi
  # The volume is remembered, since this run may take place while it is not mounted.
  volume=$(sed -n "s|^$data ||p" "$config/node-$id.volume" 2>/dev/null || true)
  [ "${volume:-/}" != / ] || volume=$(volume_of "$data")
  echo "$data $volume" >"$config/node-$id.volume"
  install -d "$units/$unit.d"
  cat >"$units/$unit.d/volume.conf" <<END
# Written by install.sh. Put your own settings in another file.
[Unit]
RequiresMountsFor=$data

[Service]
ExecStartPre=+/bin/sh $config/prepare-data.sh $config/node-$id.yaml $data $volume
# The minus lets that command run while the directory is missing.
ReadWritePaths=-$data
END
done
systemctl daemon-reload
systemctl enable --quiet varve.target "$@"
systemctl add-wants --quiet varve.target "$@"
systemctl add-requires --quiet varve.target varve-started.service
if "$must_restart"; then
  echo "A running node holds its ports alone, so no node was started. Once \"varve node can-stop --host\" agrees, run:"
  echo "  sudo systemctl restart varve.target"
else
  systemctl start varve.target "$@" || fail "a node has not started. For the cause, run: sudo varve doctor --no-cluster"
  echo "started $*"
fi
echo "This folder holds keys: delete it. When the cluster is founded, check this host with: sudo varve doctor"
