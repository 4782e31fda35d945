// Package images fetches images and layers from other nodes and from registries, and keeps a name to one build on all nodes.
package images
