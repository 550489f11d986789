#!/bin/bash
# mosquitto_pub, mosquitto_sub and mosquitto_rr.
set -eu
IFS=, read -ra nodes <<< "${1%%;*}"
first=(-h "${nodes[0]%:*}" -p "${nodes[0]#*:}")
last=(-h "${nodes[-1]%:*}" -p "${nodes[-1]#*:}")
show() { echo "$1: $(paste -sd '|')"; }

for version in 31 311 5; do
  t=$2$version
  # MQTT 3.1 allows 23 characters.
  session=(-V "$version" -c -i "${t: -20}" -q 1 -t "$t/#" -W 60)
  mosquitto_sub "${first[@]}" "${session[@]}" -E
  mosquitto_pub "${last[@]}" -V "$version" -q 1 -t "$t/a" -m one
  printf 'two\nthree\n' | mosquitto_pub "${first[@]}" -V "$version" -q 1 -t "$t/b" -l
  mosquitto_sub "${last[@]}" "${session[@]}" -C 3 -F '%t %p %q %r' | show "$version session"
  mosquitto_pub "${first[@]}" -V "$version" -q 1 -t "$t-state" -r -m on
  mosquitto_sub "${last[@]}" -V "$version" -t "$t-state" -C 1 -W 60 -F '%p %q %r' | show "$version retained"
done

server=(-V 5 -c -i "$2server" -q 1 -t "$2ask" -W 60)
mosquitto_sub "${first[@]}" "${server[@]}" -E
mosquitto_rr "${last[@]}" -t "$2ask" -e "$2answer" -m ping -W 60 -D publish user-property k v | show response &
read -r topic rest < <(mosquitto_sub "${first[@]}" "${server[@]}" -C 1 -F '%R %p %P')
mosquitto_pub "${first[@]}" -t "$topic" -m "got $rest"
wait
