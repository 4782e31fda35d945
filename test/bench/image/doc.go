// Package image has the benchmark of a database on an image of package inodes. Its result decides that images are not the default.
package image
