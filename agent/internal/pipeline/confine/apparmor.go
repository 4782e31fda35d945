package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Profiles is where the kernel lists its AppArmor profiles, each as "NAME (MODE)". It is missing without AppArmor.
const Profiles = "/sys/kernel/security/apparmor/profiles"

const (
	// runcProfile is inherited from runc on Debian 13 and Ubuntu 24.04. It confines nothing, and other hosts don't know it.
	runcProfile = "runc"
	// containerdProfile is loaded when the first container needs it.
	containerdProfile = "cri-containerd.apparmor.d"
	// stacked separates the profiles of a label, and child the name of a profile from that of its child.
	stacked, child = "//&", "//"
)

// profiles says for each loaded profile whether it confines. It is nil without AppArmor.
type profiles map[string]bool

func readProfiles(file string) (profiles, error) {
	list, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("listing the AppArmor profiles: %w", err)
	}
	loaded := profiles{}
	for line := range strings.Lines(string(list)) {
		if at := strings.LastIndex(line, " ("); at > 0 {
			loaded[line[:at]] = !strings.HasPrefix(line[at:], " (unconfined)")
		}
	}
	return loaded, nil
}

// InUse returns the profiles of some processes, and whether each confines.
func InUse(proc string, pids []int, profileList string) (map[string]bool, error) {
	loaded, err := readProfiles(profileList)
	if loaded == nil {
		return nil, err
	}
	used := map[string]bool{}
	for _, pid := range pids {
		current, _ := os.ReadFile(filepath.Join(proc, strconv.Itoa(pid), "attr/current")) // the process may have ended
		label, _, _ := strings.Cut(string(current), " (")
		for name := range strings.SplitSeq(label, stacked) {
			if confines, known := loaded[name]; known {
				used[name] = confines
			}
		}
	}
	return used, nil
}

// Missing returns those of a result of [InUse] that confine, and that a restore here would not find.
func Missing(used map[string]bool, profileList string) (missing []string, err error) {
	loaded, err := readProfiles(profileList)
	for _, name := range slices.Sorted(maps.Keys(used)) {
		if used[name] && !loaded[name] && (name != containerdProfile || loaded == nil) {
			missing = append(missing, name)
		}
	}
	return missing, err
}

// label returns the label here of a thread that had one, which may be "".
func (c Container) label(had string) (string, error) {
	p, runtime := c.profiles, c.runtime.AppArmor
	names := slices.DeleteFunc(strings.Split(had, stacked), func(name string) bool {
		confines, loaded := p[name]
		return name == "" || name == "unconfined" || name == runcProfile || name != runtime && (loaded && !confines || slices.Contains(c.Unconfining, name))
	})
	if len(names) == 0 && runtime != "" {
		names = []string{runtime}
	}
	label := strings.Join(names, stacked)
	for _, name := range names {
		if _, loaded := p[name]; !loaded {
			return "", fmt.Errorf("the target lacks its AppArmor profile %.200s; load that there, or choose a node that has it", name)
		}
	}
	if runtime != "" && !slices.ContainsFunc(names, func(name string) bool { return name == runtime || strings.HasPrefix(name, runtime+child) }) {
		return "", fmt.Errorf("it has the AppArmor profile %.200s, but the target gives it %s; give both nodes the same settings, and restart the pod", label, runtime)
	}
	return label, nil
}
