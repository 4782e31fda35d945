// Command mkimage makes the DaemonSet's image from a tar file of its root directory. ctr, docker, podman and crane read the result.
//
// Usage: mkimage ROOT.tar NAME:TAG IMAGE.tar
package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "mkimage:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 3 {
		return errors.New("usage: mkimage ROOT.tar NAME:TAG IMAGE.tar")
	}
	root, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	tag, err := name.NewTag(args[1])
	if err != nil {
		return err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		Architecture: runtime.GOARCH, OS: "linux", RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Cmd: []string{"drover-node", "run"},
			// With the socket, kubectl exec can run drover's commands in the pod.
			Env: []string{"PATH=/opt/drover/bin", "DROVER_SOCKET=/proc/1/root/run/drover/agent.sock"},
		},
	})
	if err != nil {
		return err
	}
	// The layer is not compressed, which is faster. The tools compress it when they push it.
	if image, err = mutate.AppendLayers(image, static.NewLayer(root, types.DockerUncompressedLayer)); err != nil {
		return err
	}
	return tarball.WriteToFile(args[2], tag, image)
}
