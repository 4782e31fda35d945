// Command image writes the fixture of a volume on an ext4 image into the directory that is its argument.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/volumes"
)

func main() {
	dir := filepath.Join(os.Args[1], "data")
	err := errors.Join(
		os.Mkdir(dir, 0o755),
		inodes.Ensure(context.Background(), dir, inodes.Layout{Inodes: 1 << 24, Root: 70001}, volumes.Copy),
		os.WriteFile(filepath.Join(dir, "note"), []byte("written by the pod\n"), 0o640),
		inodes.Unmount(dir),
	)
	if err != nil {
		log.Fatal(err)
	}
}
