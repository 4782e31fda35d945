// Package images gets images and layers from other nodes and from registries.
package images
