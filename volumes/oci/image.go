package oci

import (
	"context"
	"io"

	"github.com/drover-mesh/drover/state"
)

const (
	maxManifest = 4 << 20 // bytes of an index or a manifest; registries must accept this (distribution-spec, Pushing Manifests)
	maxConfig   = 2 << 20 // bytes of a configuration
	maxLayers   = 128     // Docker stops at 127
	maxDepth    = 4       // indexes within indexes
)

// An Image is a resolved image that is ready to import.
type Image struct {
	Names    []Name       // the names that its source gives it
	Manifest state.Digest // digest of the index or manifest that its name resolves to; "" if there is none
	Document []byte       // the image configuration, verbatim; its digest is the image's digest
	Config   Config       // Document, parsed
	Layers   []Layer      // the lowest first, as in Config
}

// A Layer is a layer of an image that can be fetched.
type Layer struct {
	Digest state.Digest // of the uncompressed tar
	Size   int64        // download size in bytes; 0 if unknown
	// Open fetches the layer, which may be compressed. Reading fails if the layer does not match its manifest. That is detected
	// only at the end, so the caller must read until io.EOF.
	Open func(context.Context) (io.ReadCloser, error)
}
