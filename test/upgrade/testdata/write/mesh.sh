#!/bin/bash
# Runs a strict mesh with the binary of a commit, and packs the files that it leaves as the fixture "mesh":
#
#   moving/ams, moving/fra   both ends of a move, while the restored pod waits to resume
#   ams, fra                 the server with the pod's standby, and the plain node with the pod, after their agents have stopped
#   user                     the files that commands write for their user
set -euo pipefail
commit=${1:?usage: mesh.sh COMMIT}
. "$(dirname "$0")/common.sh"
drover=$scratch/drover # a restore records this path, which should not name anyone's home
cp "$("$here/../../release.sh" "$commit" binary)" "$drover"
lab=fixtures-$$
points=/run/points

at() { "$drover" lab exec --name $lab "$1" -- "${@:2}"; }

await() {
	for _ in $(seq 300); do
		"$@" >/dev/null 2>&1 && return
		sleep 0.2
	done
	echo "mesh.sh: timed out: $*" >&2
	return 1
}

# start runs an agent with drill points, and leaves agent.yaml as drover wrote it.
start() {
	at "$1" sh -c "mkdir -m 700 $points; echo 'drill: $points' >>/etc/drover/agent.yaml"
	"$drover" lab start --name $lab "$1"
	await at "$1" drover node describe "$1"
	at "$1" sed -i '$d' /etc/drover/agent.yaml
}

join() {
	local token
	token=$(at ams drover mesh token create -o yaml | sed -n 's/^token: //p')
	at "$1" drover mesh join "$token@10.77.1.1:7400"
}

# keep SITE TO PATH... copies files of a site. It leaves out logs, mounts, and what other fixtures or other programs own.
keep() {
	mkdir -p "$scratch/mesh/$2"
	at "$1" tar -c --sparse -C / --warning=no-file-ignored --exclude={'*.log',rootfs,_ns,netns,runc,var/lib/drover/volumes} "${@:3}" |
		tar -x -C "$scratch/mesh/$2"
}

trap '"$drover" lab down --name $lab; rm -rf "$scratch"' EXIT
"$drover" lab up --name $lab --sites 3 --bare --wan 1gbit/2ms
at ams drover mesh init fixture --trust strict --overlay wireguard
start ams
sleeper_image | at ams drover image load sleeper -
at ams drover apply --wait -f - <"$here/mesh.yaml"
join fra
start fra
join nyc
start nyc
at ams drover node rm nyc --force
at ams drover mesh rotate-secrets-key

at fra touch $points/target.gate
at ams drover migrate sleeper --to fra </dev/null &
move=$!
await at fra test -e $points/target.gate.hit
for site in ams fra; do keep $site moving/$site --exclude='*.img' var/lib/drover/moves run/drover/moves; done
at fra rm $points/target.gate
wait $move

at ams drover pod replicate sleeper --to ams --every 2s
await at ams sh -c 'ls /var/lib/drover/replicas/*/memory/*/1'
at fra drover pod stop sleeper && exit 1 # the audit log records the refusal
at ams sh -ec 'mkdir /run/user-files; cd /run/user-files; umask 077; echo "a passphrase for a fixture" >passphrase
	drover user create ann --role operator -f ann.yaml
	drover mesh backup backup.age --passphrase-file passphrase'
keep ams user -C /run/user-files .

for site in fra ams; do
	"$drover" lab stop --name $lab $site
	keep $site $site etc/drover var/lib/drover run/drover
done
find "$scratch/mesh" ! -type f ! -type d -delete # a test without root must be able to unpack it
pack mesh "$scratch/mesh"
