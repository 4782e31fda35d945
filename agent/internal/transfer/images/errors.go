package images

import (
	"errors"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
	"github.com/drover-mesh/drover/volumes/registry"
)

// APIError converts an error of the image store or a registry to an API error with a suggested fix.
func APIError(what string, err error) error {
	var refused *volumes.RefusedError
	var platform *oci.PlatformError
	var over *storage.OverLimitError
	is := func(target error) bool { return errors.Is(err, target) }
	switch {
	case is(oci.ErrName), is(oci.ErrUnnamed), is(volumes.ErrAmbiguous):
		return api.Errorf(api.InvalidArgument, what, "%w", err)
	case errors.As(err, &platform):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("use --platform to get the image for nodes of another platform")
	case errors.As(err, &refused), is(volumes.ErrCorrupt), is(volumes.ErrTooLarge), is(oci.ErrInvalid):
		return api.Errorf(api.InvalidArgument, what, "%w", err).WithCure("nothing was stored; check the image and try again")
	case errors.As(err, &over):
		return over.APIError(what)
	case is(volumes.ErrFull):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("nothing was stored; free some disk space and try again")
	case is(registry.ErrNotFound):
		return api.Errorf(api.NotFound, what, "%w", err).WithCure("check the image's name and tag")
	case is(registry.ErrDenied):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).
			WithCure("check that the image exists; if it does, log in with docker login or podman login, or pass --authfile")
	case is(registry.ErrUntrusted):
		return api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("pass --insecure if you trust the network")
	case is(registry.ErrUnreachable):
		return api.Errorf(api.Unavailable, what, "%w", err).WithCure("try again: finished layers are not downloaded twice")
	case is(volumes.ErrNotFound):
		return api.Errorf(api.NotFound, what, "%w", err).WithCure("see drover image ls")
	}
	return err
}
