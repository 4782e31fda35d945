//go:build !arm64

package criu

// platformFlags adds nothing here: every host has the same page size and address width.
func platformFlags([]string) []string { return nil }
