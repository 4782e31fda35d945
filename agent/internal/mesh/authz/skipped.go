package authz

import (
	"cmp"
	"context"
	"errors"

	"github.com/drover-mesh/drover/state"
)

// skippable reports whether an object is left out of a request that its user may not make, instead of failing it. Earlier releases
// ignored these kinds, so every user's manifests may have them.
func skippable(kind state.ObjectKind) bool {
	return kind == state.ObjectNamespace || kind == state.ObjectBudget
}

// Skips returns why the caller's request must leave out an object, or nil. The guard has checked those of all other kinds.
func Skips(ctx context.Context, v state.View, key state.ObjectKey) error {
	caller, _ := CallerOf(ctx)
	if caller.UserID == "" || !skippable(key.Kind) {
		return nil
	}
	user, known := v.User(caller.UserID)
	if !known {
		return errors.New("the user was removed")
	}
	return scope{view: v, user: user}.skips(key)
}

func (s scope) skips(key state.ObjectKey) error {
	if key.Kind == state.ObjectNamespace {
		key.Namespace = "" // its labels decide which policies of other namespaces admit its pods
	}
	return cmp.Or(s.namespace(key.Namespace), s.site(""))
}
