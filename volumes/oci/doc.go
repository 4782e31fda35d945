// Package oci reads images from registries and archives, in the formats of the Open Container Initiative
// (https://github.com/opencontainers/image-spec, version 1.1) and the older Docker formats.
//
// [Resolve] finds the image for one platform from the digest of an index or a manifest. [Open] does the same for an OCI layout
// or the output of "docker save". Both limit the size of what they read and verify it by size and digest. Neither fetches
// layers: an [Image] has a function to open each.
//
// # Names
//
// [ParseName] parses a name as Docker does: "redis" is docker.io/library/redis:latest.
package oci
