// Package inodes gives a directory a file system of its own, on which inode numbers and birth times can be chosen and whose
// device number is the same on every host.
//
// The file system is a sparse ext4 image on a loop device. It is stored in the directory's parent and mounted over that parent,
// so the directory keeps its path:
//
//	PARENT/files.ext4  the image; hidden while it is mounted
//	PARENT/NAME        the directory, in the image; a dangling symbolic link while the image is not mounted
//
// The link makes a program that knows nothing of images fail, where it would otherwise start with an empty directory.
package inodes
