package configs

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// repositoryForm is a repository's name in the distribution specification.
var repositoryForm = regexp.MustCompile(`^(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)

// mirrors refuses what no image would ever match, and what a pull would send to another host than the intended one.
func (k checker) mirrors(all map[string][]string) {
	for _, registry := range slices.Sorted(maps.Keys(all)) {
		field := "registries.mirrors[" + registry + "]"
		k.assert(isRegistry(registry), field, "%q is not a registry as images name it, such as docker.io", registry)
		k.assert(!isHubAlias(registry), field, "write docker.io for Docker Hub")
		k.assert(len(all[registry]) > 0, field, "the list is empty")
		for i, mirror := range all[registry] {
			item := fmt.Sprintf("%s[%d]", field, i)
			host, _, _ := strings.Cut(mirror, "/")
			k.assert(!strings.Contains(mirror, "://"), item, "leave out the scheme; for plain HTTP, list the host under registries.insecure")
			k.assert(isRegistry(host), item, "it must begin with a host in lower case that has a dot or a port, and no password")
			k.assert(repositoryForm.MatchString(mirror[len(host):]), item, "%q is not the path of a repository", mirror[len(host):])
			k.assert(mirror != host+"/v2", item, "leave out /v2")
			k.assert(mirror != registry, item, "a registry can't be its own mirror; it is always tried last")
			k.assert(slices.Index(all[registry], mirror) == i, item, "%s is listed twice", mirror)
		}
	}
}

// isRegistry reports whether an image's name can begin with host. A bare word there is a user of Docker Hub.
func isRegistry(host string) bool {
	parts := registryForm.FindStringSubmatch(host)
	if parts == nil || host != strings.ToLower(host) {
		return false
	}
	if parts[2] == "" {
		return strings.ContainsAny(host, ".:") || host == "localhost"
	}
	port, err := strconv.ParseUint(parts[2][1:], 10, 16)
	return err == nil && port > 0
}

func isHubAlias(host string) bool {
	return slices.Contains([]string{"index.docker.io", "registry-1.docker.io", "hub.docker.com"}, host)
}
