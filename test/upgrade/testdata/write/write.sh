#!/bin/bash
# Writes the fixtures in test/upgrade/testdata/COMMIT with the code of that commit. Needs root and `make deps`.
#
# usage: write.sh COMMIT            the formats of the first release
#        write.sh COMMIT journal    the journal alone, for a commit that wrote an earlier version of it
#        write.sh COMMIT image      a volume on an ext4 image, which the first release does not have
#        write.sh COMMIT levels     the Raft log, snapshot and commands of feature levels 1 to 3
#        write.sh COMMIT objects    the same of feature level 4
#        write.sh COMMIT network    the same of feature level 5
#        write.sh COMMIT trust      the same of feature level 6
#        write.sh COMMIT placement  the same of feature level 7
#        write.sh COMMIT copies     the same of feature level 8
#        write.sh COMMIT workloads  the same of feature level 9
#        write.sh COMMIT sharing    the same of feature level 10
#        write.sh COMMIT nat        the same of feature level 11
#        write.sh COMMIT handover   the same of feature level 12
#        write.sh COMMIT operations the same of feature level 13
#        write.sh COMMIT sleep      the same of feature level 14
#        write.sh COMMIT kubernetes the files of a Kubernetes node
set -euo pipefail
commit=${1:?usage: write.sh COMMIT [journal|image|levels|objects|network|trust|placement|copies|workloads|sharing|nat|handover|operations|sleep|kubernetes]}
. "$(dirname "$0")/common.sh"

# add_fill DIR adds the function fill to a writer.
add_fill() { sed 's/^package fixture$/package main/' "$here/../../../fixture/fill.go" >"$scratch/tree/$1/fill.go"; }

# The writers of the journal and the Raft log use unexported code, so they are added to a copy of their packages.
cp -a "$release" "$scratch/tree"
if [ "${2-}" = image ]; then
	cp -r "$here/image" "$scratch/tree/cmd/"
	mkdir "$scratch/image"
	unshare --mount --propagation private go -C "$scratch/tree" run -trimpath ./cmd/image "$scratch/image"
	pack image "$scratch/image"
	exit 0
fi
if [[ ${2-} =~ ^(levels|objects|network|trust|placement|copies|workloads|sharing|nat|handover|operations|sleep)$ ]]; then
	cp -r "$here/$2" "$scratch/tree/cmd/"
	cp "$here"/stores/{history,must}.go "$scratch/tree/cmd/$2/"
	add_fill "cmd/$2"
	cp "$here/quorum.go" "$scratch/tree/state/quorum/fixture.go"
	go -C "$scratch/tree" run -trimpath "./cmd/$2" "$scratch"
	pack raft "$scratch/raft"
	cp "$scratch/state.json" "$scratch/commands.jsonl" "$out"
	exit 0
fi
if [ "${2-}" = kubernetes ]; then
	for package in agent/internal/kubemove agent/internal/driver/kubelet internal/kube/install/member agent/migrate; do
		cp "$here/kubernetes/${package##*/}"/* "$scratch/tree/$package/"
	done
	cp "$here/migrate.go" "$scratch/tree/agent/migrate/fixture.go"
	mkdir "$scratch/tree/agent/fixture" "$scratch/kubernetes"
	cp "$here/kubernetes/main/main.go" "$here/stores/must.go" "$scratch/tree/agent/fixture/"
	add_fill agent/fixture
	go -C "$scratch/tree" run -trimpath ./agent/fixture "$scratch/kubernetes"
	pack kubernetes "$scratch/kubernetes"
	exit 0
fi
cp -r "$here/journal" "$here/stores" "$scratch/tree/cmd/"
add_fill cmd/stores
cp "$here/migrate.go" "$scratch/tree/agent/migrate/fixture.go"
mkdir "$scratch/journal"
go -C "$scratch/tree" run -trimpath ./cmd/journal "$scratch/journal"
pack journal "$scratch/journal"
[ "${2-}" != journal ] || exit 0

cp "$here/quorum.go" "$scratch/tree/state/quorum/fixture.go"
unshare --mount --propagation private go -C "$scratch/tree" run -trimpath ./cmd/stores "$scratch"
for name in raft volumes identities; do pack $name "$scratch/$name"; done
cp "$scratch/state.json" "$scratch/commands.jsonl" "$out"

# The checkpoint is of a real pod, taken by the release's agent and CRIU in a lab.
drover=$("$here/../../release.sh" "$commit" binary)
trap '"$drover" lab down --name fixtures; rm -rf "$scratch"' EXIT
"$drover" lab up --name fixtures --sites 1
site() { "$drover" lab exec --name fixtures ams -- "$@"; }
sleeper_image | site drover image load sleeper -
site drover pod run -f - <"$here/sleeper.yaml"
for _ in $(seq 100); do
	[ "$(site drover pod logs sleeper)" != ready ] || break
	sleep 0.1
done
site drover checkpoint create sleeper --name noon
site drover checkpoint export noon -o /run/noon.tar.zst
site cat /run/noon.tar.zst >"$out/checkpoint-archive.tar.zst"
mkdir "$scratch/checkpoints"
site tar -c -C /var/lib/drover/checkpoints . | tar -x -C "$scratch/checkpoints"
pack checkpoints "$scratch/checkpoints"
