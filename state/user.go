package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

const (
	// MaxUserLifetime is how long a user's credential may be valid.
	MaxUserLifetime = 30 * 24 * time.Hour
	// maxUsers is how many credentials the mesh keeps.
	maxUsers = 1000
	// maxUserScopes limits a user's namespaces, and its sites.
	maxUserScopes = 32
	// expiredUsers is how long expired credentials are still listed.
	expiredUsers = 24 * time.Hour
	// maxUserReason limits the reason for a revocation, in bytes.
	maxUserReason = 512
)

// A UserRole is what a user may do.
type UserRole string

// The roles. Each includes those before it.
const (
	RoleViewer   UserRole = "viewer"
	RoleOperator UserRole = "operator"
	RoleAdmin    UserRole = "admin"
)

// A User is one credential of a person. Several may have the same name, so that a new one can overlap with an old one.
type User struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Key is the SHA-256 of the user's public key.
	Key  Digest   `json:"key"`
	Role UserRole `json:"role"`
	// Namespaces and Sites limit the role. Empty means all. They must not be modified.
	Namespaces []string  `json:"namespaces,omitempty"`
	Sites      []string  `json:"sites,omitempty"`
	Created    time.Time `json:"created"`
	Expires    time.Time `json:"expires"`
	// ByNode is the node whose administrator created the user, or ByUser the ID of the user who did.
	ByNode string `json:"byNode,omitempty"`
	ByUser string `json:"byUser,omitempty"`
	// Revoked is why the credential was revoked, or "".
	Revoked string `json:"revoked,omitempty"`
}

// Users returns all users, sorted by ID, including revoked ones and those that expired in the last day.
func (v View) Users() []User { return table.Values(v.t.users) }

// User returns the user with that ID. See [User.Unusable].
func (v View) User(id string) (User, bool) { return table.Get(v.t.users, id) }

// Unusable returns why the credential does not work at that time, or "".
func (u User) Unusable(now time.Time) (reason string) {
	switch {
	case u.Revoked != "":
		return fmt.Sprintf("the credential of user %s was revoked: %s", u.Name, u.Revoked)
	case !now.Before(u.Expires):
		return fmt.Sprintf("the credential of user %s expired at %s", u.Name, u.Expires.Format(time.RFC3339))
	}
	return ""
}

// Invalid returns why no mesh would create this user, or "".
func (u User) Invalid() (reason string) {
	lifetime := u.Expires.Sub(u.Created)
	switch {
	case !slices.Contains([]UserRole{RoleViewer, RoleOperator, RoleAdmin}, u.Role):
		return fmt.Sprintf("the role %.20q is not viewer, operator or admin", u.Role)
	case u.Key.Validate() != nil:
		return "the user's key is not a SHA-256 digest"
	case !encodable(u.Created) || !encodable(u.Expires) || lifetime <= 0 || lifetime > MaxUserLifetime:
		return fmt.Sprintf("the lifetime %v must be positive and at most %.0fh", lifetime, MaxUserLifetime.Hours())
	case len(u.Namespaces) > maxUserScopes || len(u.Sites) > maxUserScopes:
		return fmt.Sprintf("a user may be limited to at most %[1]d namespaces and %[1]d sites", maxUserScopes)
	}
	reason = cmp.Or(checkName("name of the user", u.Name), checkName("ID of the user", u.ID))
	for _, name := range slices.Concat(u.Namespaces, u.Sites) {
		reason = cmp.Or(reason, checkName("namespace or site", name))
	}
	return reason
}

// CreateUser adds a credential. One that a user creates expires with that user's at the latest, so a stolen credential can't
// renew itself. All times are the proposer's.
type CreateUser struct {
	User User `json:"user"`
}

// Kind implements [Command].
func (CreateUser) Kind() Kind { return KindCreateUser }

func (CreateUser) requires() (FeatureLevel, string) { return LevelTrust, "creating a user" }

func (c CreateUser) apply(m *Machine) Result {
	u := c.User
	if reason := u.Invalid(); reason != "" {
		return refused("%s", reason)
	}
	if table.Has(m.t.users, u.ID) {
		return refused("there is a user with the ID %s already", u.ID)
	}
	if u.ByNode != "" && !table.Has(m.t.nodes, u.ByNode) {
		return refused("the node that creates user %s is not in the mesh", u.Name)
	}
	if u.ByUser != "" {
		maker, ok := table.Get(m.t.users, u.ByUser)
		if !ok || maker.Unusable(u.Created) != "" {
			return refused("the credential that creates user %s is no longer valid", u.Name)
		}
		if u.Expires.After(maker.Expires) {
			u.Expires = maker.Expires
		}
	}
	kept := m.t.users
	for id, old := range table.All(kept) {
		if old.Expires.Add(expiredUsers).Before(u.Created) {
			table.Remove(&kept, id)
		}
	}
	if table.Len(kept) >= maxUsers {
		return refused("the mesh has %d credentials already", table.Len(kept)).withHint("wait: each is dropped a day after it expires")
	}
	u.Created, u.Expires, u.Revoked = canonicalTime(u.Created), canonicalTime(u.Expires), ""
	u.Namespaces, u.Sites = slices.Compact(slices.Sorted(slices.Values(u.Namespaces))), slices.Compact(slices.Sorted(slices.Values(u.Sites)))
	table.Put(&kept, u.ID, u)
	m.t.users = kept
	return Result{OK: true}
}

// RevokeUser revokes the credentials with a name or ID, and those that were created with them. It is idempotent.
type RevokeUser struct {
	User   string `json:"user"`
	Reason string `json:"reason"`
}

// Kind implements [Command].
func (RevokeUser) Kind() Kind { return KindRevokeUser }

func (RevokeUser) requires() (FeatureLevel, string) { return LevelTrust, "revoking a user" }

func (c RevokeUser) apply(m *Machine) Result {
	named := func(u User) bool { return u.ID == c.User || u.Name == c.User }
	if !slices.ContainsFunc(table.Values(m.t.users), named) {
		return refused("the mesh has no user %.64q", c.User).withHint("drover user ls shows the users")
	}
	m.revokeUsers(named, clip(cmp.Or(c.Reason, "no reason given"), maxUserReason))
	return Result{OK: true}
}

// revokeUsers revokes the users that match, and those that they have created.
func (m *Machine) revokeUsers(match func(User) bool, reason string) {
	for id, u := range table.All(m.t.users) {
		if !match(u) || table.At(m.t.users, id).Revoked != "" {
			continue
		}
		u.Revoked = reason
		table.Put(&m.t.users, id, u)
		m.revokeMadeBy(func(by Maker) bool { return by.UserID == id }, "user "+u.Name+", who made it, was revoked")
		m.revokeUsers(func(made User) bool { return made.ByUser == id }, "user "+u.Name+", who created it, was revoked")
	}
}
