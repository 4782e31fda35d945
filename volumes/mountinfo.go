package volumes

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// writesTo reports whether a mount is an overlay with the given upper directory.
func writesTo(m *mountinfo.Info, upper string) bool {
	for option := range strings.SplitSeq(m.VFSOptions, ",") {
		if value, ok := strings.CutPrefix(option, "upperdir="); ok && m.FSType == "overlay" {
			// Some kernels show the path as it was passed to mount(2), with the overlay's own escapes.
			shown := unescapeMount(value)
			return shown == upper || shown == escapeOption(upper)
		}
	}
	return false
}

// mountsBelow lists the mounts at or below dir in the caller's mount namespace. An empty dir lists all of them.
func mountsBelow(dir string) ([]*mountinfo.Info, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return nil, fmt.Errorf("listing mounts: %w", err)
	}
	return mounts, nil
}

// unescapeMount decodes the kernel's octal escapes (mangle_path in fs/seq_file.c). Package mountinfo leaves them in options.
func unescapeMount(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+3 < len(s) {
			if code, err := strconv.ParseUint(s[i+1:i+4], 8, 8); err == nil {
				b.WriteByte(byte(code))
				i += 3
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
