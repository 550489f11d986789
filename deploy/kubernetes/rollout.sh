#!/bin/sh
# Replaces the pods of the StatefulSet "varve" that have an old template. It stops those of one machine together, and only if the cluster
# says that their nodes can be stopped, and the disruption budget agrees.
# It waits as long as that takes, and can be interrupted and run again.
#
#   sh rollout.sh [NAMESPACE]
#
# ALLOW_OFFLINE=true accepts the outage of partitions that have too few replicas to survive any restart.
# MACHINE=name instead stops the pods of that machine once, whatever their template. Cordon the machine first.
set -eu
namespace=$(kubectl get statefulset varve ${1:+--namespace "$1"} --output 'jsonpath={.metadata.namespace}')

get() {
  template=$1
  shift
  kubectl --namespace "$namespace" get "$@" --output "go-template=$template"
}

# The precondition spares a pod that has been replaced meanwhile.
evict() {
  printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"},"deleteOptions":{"preconditions":{"uid":"%s"}}}' "$1" "$2" |
    kubectl create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" --filename - 2>&1
}

# Asks the pods in turn, until one answers, whether the nodes of these pods can be stopped together. Releases without the route
# answer 404, and those that know only single nodes 400.
can_stop() {
  ids=$(echo "$*" | sed 's|/[^ ]*||g; s/varve-//g; s/ /,/g')
  url="http://127.0.0.1:9464/can-stop?node=$ids&allow-offline=${ALLOW_OFFLINE:-false}"
  ask='fetch(process.argv[1], { signal: AbortSignal.timeout(30000) }).then(async (r) => console.log(r.status, await r.text()))'
  is_old=false
  for asked in $(get '{{range .items}}{{.metadata.name}} {{end}}' pods --selector app.kubernetes.io/name=varve); do
    verdict=$(kubectl --namespace "$namespace" exec "$asked" -- node -e "$ask" "$url" 2>&1) || continue
    case $verdict in
      200*) return 0 ;;
      404*) [ $# -gt 1 ] || is_old=true ;;
      *) echo "${verdict#* }" && return 1 ;;
    esac
  done
  "$is_old" || echo "no pod answers /can-stop: ${verdict:-}"
  "$is_old"
}

# The budget counts pods and not machines, so it allows the first eviction, and the cluster's answer covers the rest.
stop_together() {
  can_stop "$@" && evict "${1%/*}" "${1#*/}" || return 1
  shift
  for other; do
    printf '{"apiVersion":"v1","kind":"DeleteOptions","preconditions":{"uid":"%s"}}' "${other#*/}" |
      kubectl delete --raw "/api/v1/namespaces/$namespace/pods/${other%/*}" --filename - 2>&1 || return 1
  done
}

try_to_stop() {
  names=$(echo "$*" | sed 's|/[^ ]*||g')
  if answer=$(stop_together "$@"); then
    echo "evicted $names"
    return 0
  fi
  echo "kept $names: $answer"
  case $answer in *Forbidden*) exit 1 ;; esac
  return 1
}

# Lists pods as name/uid, except for those that are already stopping.
pods() {
  get '{{range .items}}{{with .metadata}}{{if not .deletionTimestamp}}{{.name}}/{{.uid}} {{end}}{{end}}{{end}}' pods "$@"
}

# Stops the outdated pods of one machine. If no machine can be spared, a single pod may be.
stop_next() {
  outdated="app.kubernetes.io/name=varve,controller-revision-hash,controller-revision-hash!=$revision"
  for machine in $(get '{{range .items}}{{with .spec.nodeName}}{{println .}}{{end}}{{end}}' pods --selector "$outdated" | sort | uniq -d); do
    group=$(pods --selector "$outdated" --field-selector "spec.nodeName=$machine")
    # shellcheck disable=SC2086
    if [ -n "$group" ] && try_to_stop $group; then return; fi
  done
  for pod in $(pods --selector "$outdated"); do
    if try_to_stop "$pod"; then return; fi
  done
}

# Without the budget, every eviction would succeed.
kubectl --namespace "$namespace" get poddisruptionbudget varve >/dev/null
while [ -n "${MACHINE+set}" ]; do
  [ "$(get '{{.spec.unschedulable}}' "node/$MACHINE")" = true ] || { echo "first run: kubectl cordon $MACHINE" >&2 && exit 1; }
  group=$(pods --selector app.kubernetes.io/name=varve --field-selector "spec.nodeName=$MACHINE")
  # shellcheck disable=SC2086
  if [ -z "$group" ] || try_to_stop $group; then exit 0; fi
  sleep 5
done
while :; do
  state=$(get '{{.metadata.generation}} {{.spec.replicas}} {{with .status}}{{or .observedGeneration 0}} {{or .updatedReplicas 0}} {{or .readyReplicas 0}} {{or .availableReplicas 0}} {{.updateRevision}}{{end}}' statefulset varve)
  read -r generation replicas observed updated ready available revision <<END
$state
END
  echo "$updated of $replicas pods are updated, and $ready ready"
  # A pod is available once it has been ready for minReadySeconds, which the budget does not wait for.
  if [ "$observed" = "$generation" ] && [ "$available" = "$ready" ]; then
    [ "$updated $available" != "$replicas $replicas" ] || exit 0
    stop_next
  fi
  sleep 5
done
