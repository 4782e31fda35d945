// Package volumes stores the files of pods: content-addressed read-only layers, the overlay that forms each pod's root file
// system, and the snapshots that move an overlay's writable part to another node.
//
// # Layers
//
// A [Store] owns one directory:
//
//	blobs/sha256/HEX.tar.zst   a layer as it is sent to other nodes; HEX is the digest of the uncompressed tar
//	layers/sha256/HEX/         the same layer, unpacked once and never written again
//	images/HEX.json            an image's name, layers and configuration; HEX is the digest of the name
//	pods/UID/                  upper, work and rootfs of a pod's overlay, and the list of its layers
//	tmp/                       work in progress; leftovers of a crash are deleted when the store is opened
//
// A layer is built in tmp and renamed into place once it is complete and synced. A crash, a full disk or a concurrent writer of
// the same layer therefore leaves either the whole layer or nothing.
//
// # Images
//
// An [Image] is a named list of layers with the configuration for running them. [Store.Load] imports files: OCI layouts, the
// output of "docker save", and plain tars of root file systems. [Store.Add] imports images that package oci has resolved, for
// example from a registry. [Store.Copy] imports from another store. Images share layers. A layer that no image, overlay or
// outside user ([WithNeeds]) needs is deleted at the first change after a day, or at once when its image is removed.
//
// Disks can corrupt data. [Store.Verify] checks a layer, and [Store.Mend] repairs it.
//
// # Upper snapshots
//
// [Scan], [Pack] and [Apply] copy the writable (upper) directory of an overlay to another node in rounds. Each round sends only
// what changed since the previous one: the changed blocks of large files, and for a copied file only what differs from the
// original. After a round with the pod stopped, both sides are equal. [Describe] lets the first round build on files that the
// other node already has. A [Watch] lets later rounds scan only the files that were touched. A [Fingerprint] can later confirm
// that the other node still has what it received. The format is described in stream.go.
//
// In a move, the target first calls [Store.Prepare]. In each round the source calls [SyncFS], if the pod has mapped files, and
// then Pack; the target calls Apply. Rounds repeat as long as they help, and a final one runs with the pod frozen. The target
// then calls SyncFS and [Store.Mount].
//
// # Untrusted input
//
// All input, from users and from peers, is written with system calls that resolve each path beneath the layer's root and follow
// no symbolic link (openat2(2)). An entry that would escape the root is refused, and the error names it. So are the extended
// attributes with which overlayfs redirects paths. Device nodes are created as described, as in every container engine: a
// Debian root file system includes /dev, and the device cgroup decides which devices a container may open. The character device
// 0:0 is refused because it is overlayfs's whiteout. OCI whiteouts are translated to overlayfs whiteouts in layers, and refused
// in the tar of a root file system. Set-user-ID bits and file capabilities are preserved. [Limits] cap the size of a layer, and
// the size of the file system caps a snapshot.
package volumes
