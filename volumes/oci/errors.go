package oci

import (
	"errors"
	"fmt"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

var (
	// ErrName means that an image name or a platform is malformed.
	ErrName = errors.New("malformed")
	// ErrInvalid means that an image is malformed or does not match its digest.
	ErrInvalid = errors.New("invalid image")
	// ErrUnnamed means that an image has no name, or that it is unclear which of several images is wanted.
	ErrUnnamed = errors.New("it is not clear which image is meant")
)

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalid, fmt.Errorf(format, args...))
}

// A PlatformError reports that there is no image for a platform.
type PlatformError struct {
	Want v1.Platform
	Have []string // the available platforms, for the user
}

func (e *PlatformError) Error() string {
	return fmt.Sprintf("there is no image for %s, only for %s", e.Want, strings.Join(e.Have, ", "))
}
