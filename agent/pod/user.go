package pod

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/user"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// identity returns the user and groups of a container's init process. The image's USER ("name", "id", "name:group" or
// "id:gid") supplies what the manifest leaves unset. Names are looked up in the container's /etc/passwd and /etc/group.
// As in Kubernetes, runAsUser without runAsGroup gets that user's primary group, or 0 if the user has no entry.
func (s security) identity(root, imageUser string) (specs.User, error) {
	passwd, err := readInRoot(root, "/etc/passwd", maxAccounts)
	if err != nil {
		return specs.User{}, fmt.Errorf("looking up the container's user: %w", err)
	}
	group, err := readInRoot(root, "/etc/group", maxAccounts)
	if err != nil {
		return specs.User{}, fmt.Errorf("looking up the container's groups: %w", err)
	}
	requested := imageUser
	if s.user != nil {
		requested = strconv.FormatInt(*s.user, 10)
	}
	found, err := user.GetExecUser(requested, nil, bytes.NewReader(passwd), bytes.NewReader(group))
	if err != nil {
		return specs.User{}, fmt.Errorf("the image's user %q: %w", imageUser, err)
	}
	if s.nonRoot && found.Uid == 0 {
		return specs.User{}, errors.New("runAsNonRoot is set, but the container would run as root: set runAsUser, or a USER in the image")
	}
	u := specs.User{UID: uint32(found.Uid), GID: uint32(found.Gid)}
	if s.group != nil {
		u.GID = uint32(*s.group)
	}
	groups := []uint32{u.GID} // otherwise a process could shed a group that is denied access to something
	for _, id := range s.groups {
		groups = append(groups, uint32(id))
	}
	if !s.strictGroups {
		more, err := memberships(found.Uid, requested, passwd, group)
		if err != nil {
			return specs.User{}, err
		}
		groups = append(groups, more...)
	}
	slices.Sort(groups)
	u.AdditionalGids = slices.Compact(groups)
	return u, nil
}

// memberships returns the groups in /etc/group that list the user as a member.
func memberships(uid int, requested string, passwd, group []byte) ([]uint32, error) {
	name, _, _ := strings.Cut(requested, ":")
	if _, err := strconv.Atoi(name); err == nil || name == "" {
		users, err := user.ParsePasswdFilter(bytes.NewReader(passwd), func(u user.User) bool { return u.Uid == uid })
		if err != nil || len(users) == 0 {
			return nil, err
		}
		name = users[0].Name
	}
	groups, err := user.ParseGroupFilter(bytes.NewReader(group), func(g user.Group) bool {
		return slices.Contains(g.List, name) && 0 <= g.Gid && g.Gid <= math.MaxInt32
	})
	if err != nil {
		return nil, fmt.Errorf("reading the image's /etc/group: %w", err)
	}
	var ids []uint32
	for _, g := range groups {
		ids = append(ids, uint32(g.Gid))
	}
	return ids, nil
}
