// Package images fetches images and layers from other nodes and from registries.
package images
