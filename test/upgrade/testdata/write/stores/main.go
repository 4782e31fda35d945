// Command stores writes the fixtures of the Raft log, the volume store and the identities into the directory that is
// its argument. It runs in the root of the source tree.
package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/volumes"
)

func main() {
	out := os.Args[1]
	writeRaft(out, append(founding(), history("snap", 1)...), history("log", 2))
	writeVolumes(filepath.Join(out, "volumes"))
	check(transport.InitMesh(filepath.Join(out, "identities"), "fixture", []string{"ams", "fra"}))
}

// writeVolumes makes a store with an image of three layers, and a pod that has changed files of it.
func writeVolumes(dir string) {
	ctx := context.Background()
	store := must(volumes.OpenStore(dir))
	image := must(store.Load(ctx, volumes.LoadOptions{Platform: "linux/amd64"}, must(os.Open("volumes/testdata/greeter-oci.tar"))))[0]
	must(store.Tag(image, "greeter:latest"))
	root := must(store.Mount(ctx, "u1", image.Layers))
	check(os.WriteFile(filepath.Join(root.Path, "tmp/note"), []byte("written by the pod\n"), 0o640))
	check(os.Chown(filepath.Join(root.Path, "tmp/note"), 1000, 1000))
	check(os.Remove(filepath.Join(root.Path, "etc/greeting2")))
	check(store.Unmount("u1"))
}
