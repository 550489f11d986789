#!/bin/sh
# Installs one host's folder of "varve cluster init" in /etc/varve, and starts its nodes with systemd. Run it as root.
# A later run replaces the nodes' certificates and adds what is missing. It keeps your changes to other files, and restarts no node.
# It stops the nodes that the file "retired" lists, but only if the cluster has removed them, and it deletes no data.
set -eu
cd "$(dirname "$0")"
config=/etc/varve
units=/etc/systemd/system

fail() {
  echo "install.sh: $1" >&2
  exit 1
}

data_of() {
  sed -n 's/^data: *\(\/[A-Za-z0-9_./-]*\) *$/\1/p' "$1"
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

[ "$(id -u)" = 0 ] || fail "run this as root"
for file in node-*.yaml; do
  [ -f "$file" ] || fail "run the copy that \"varve cluster init\" has put in this host's folder"
  [ -n "$(data_of "$file")" ] || fail "$file: data must be an absolute path, without quotes or spaces"
done
# A certificate's first line holds its serial number. The installed file may have gained other CAs.
[ ! -e "$config/ca.pem" ] || grep -qxF "$(sed -n 2p ca.pem)" "$config/ca.pem" ||
  fail "$config belongs to another cluster: its ca.pem lacks this folder's CA"
for key in *.key; do
  [ ! -e "$config/$key" ] || cmp -s "$key" "$config/$key" || fail "$config/$key is another key: move it away to replace it"
done
# The service has this search path, and cannot see home directories.
env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin varve --version >/dev/null ||
  fail "node and varve must be installed in /usr/bin or /usr/local/bin"
if grep -q '^[a-z]*\.sharePort' node-*.yaml; then
  case $(varve node --help) in
    *share-port*) ;;
    *) fail "this host's varve is too old for this folder: upgrade it first" ;;
  esac
fi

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
  rm -f "$units/varve@$id.service.d/data.conf"
  mv "$config/node-$id.yaml" "$config/node-$id.yaml.retired"
done

id varve >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/varve --shell /usr/sbin/nologin varve
install -d -m 750 -g varve "$config"
must_restart=false
for id in $wanted; do
  file=node-$id.yaml
  [ -e "$config/$file" ] || [ ! -e "$config/$file.retired" ] || mv "$config/$file.retired" "$config/$file"
  lines=$(missing_lines "$file")
  [ -n "$lines" ] || continue
  printf '\n%s\n' "$lines" >>"$config/$file"
  if systemctl is-active --quiet "varve@$id.service"; then must_restart=true; fi
done
for file in *.pem *.key *.yaml; do
  id=${file#node-}
  if [ ! -f "$file" ] || is_retired "${id%.*}"; then continue; fi
  if [ ! -e "$config/$file" ] || [ -z "${file##node-*.pem}" ]; then
    install -m 640 -g varve "$file" "$config/$file.new"
    mv "$config/$file.new" "$config/$file"
  elif ! cmp -s "$file" "$config/$file"; then
    echo "kept $config/$file, which differs from this folder's"
    [ "$file" != "node-$first.yaml" ] || [ "$wanted" = "$first " ] || echo "  give this host's other nodes the same changes: they inherit none"
  fi
done

[ -e "$units/varve@.service" ] || install -m 644 varve@.service "$units"
[ -e "$units/varve.target" ] || install -m 644 varve.target "$units"
# A drop-in, since the installed unit may be an earlier release's, or edited.
install -d "$units/varve@.service.d"
printf '[Unit]\nPartOf=varve.target\n' >"$units/varve@.service.d/host.conf"
set --
for id in $wanted; do
  unit=varve@$id.service
  set -- "$@" "$unit"
  [ ! -e "$units/$unit.d/data.conf" ] || continue
  data=$(data_of "node-$id.yaml")
  install -d -m 700 -o varve -g varve "$data"
  install -d "$units/$unit.d"
  printf '[Unit]\nRequiresMountsFor=%s\n\n[Service]\nReadWritePaths=%s\n' "$data" "$data" >"$units/$unit.d/data.conf"
done
systemctl daemon-reload
systemctl enable varve.target "$@"
systemctl add-wants varve.target "$@"
if "$must_restart"; then
  echo "A running node holds its ports alone, so no node was started. Once \"varve node can-stop --host\" agrees, run:"
  echo "  sudo systemctl restart varve.target"
else
  systemctl start varve.target "$@"
  echo "started $*"
fi
echo "This folder holds keys: delete it. When the cluster is founded, check this host with: sudo varve doctor"
