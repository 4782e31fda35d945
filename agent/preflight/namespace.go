package preflight

import "strings"

// namespaceName returns the name of a namespace kind for messages.
func namespaceName(kind string) string {
	switch kind {
	case "mnt":
		return "mount"
	case "net":
		return "network"
	case "uts":
		return "host name"
	case "pid", "ipc":
		return strings.ToUpper(kind)
	}
	return kind
}

// checkNamespaces finds nested containers. CRIU dumps the namespaces of the init process, and requires most namespaces of the
// other processes to be the same (criu/namespaces.c, generate_ns_id). Its support for nested network and mount namespaces does
// not apply here, because the pod's network is not dumped.
func (sc *scanner) checkNamespaces(p *process) error {
	if p.parent == nil || p.exited() {
		return nil
	}
	own, err := namespaces(p.pid, p.pid)
	if err != nil {
		return err
	}
	for _, kind := range namespaceKinds() {
		base, children := strings.CutSuffix(kind, "_for_children")
		if children && own[base] != p.container.namespaces[base] {
			continue // already reported
		}
		if own[kind] == "" || p.container.namespaces[kind] == "" || own[kind] == p.container.namespaces[kind] {
			continue
		}
		p.ownMountNS = p.ownMountNS || kind == "mnt"
		fix := "run it without nested containers or sandboxes"
		if kind == "user" {
			fix += " (Chromium: --no-sandbox; Podman: not in a pod)"
		}
		sc.refuse(p, fix, "it is in a %s namespace of its own", namespaceName(base))
	}
	return nil
}

// checkNamespaceFile checks a namespace descriptor such as "net:[4026531840]". CRIU can reopen only the container's own
// namespaces (criu/namespaces.c, dump_one_ns_file).
func (sc *scanner) checkNamespaceFile(p *process, link string) {
	for _, known := range p.container.namespaces {
		if known == link {
			return
		}
	}
	kind, _, _ := strings.Cut(link, ":")
	sc.refuse(p, "close the namespace after use", "it has a %s namespace open that is not the container's", namespaceName(kind))
}
