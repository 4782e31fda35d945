package registry

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"
	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/drover-mesh/drover/volumes/oci"
)

// Credentials authenticate a client to a registry. The zero value means anonymous access.
type Credentials authn.AuthConfig

// FindCredentials looks up the credentials for a name's registry in the files that Docker and Podman use. It reads authFile if
// given, or else the file that REGISTRY_AUTH_FILE names. Without either it tries, in order, $DOCKER_CONFIG/config.json or
// ~/.docker/config.json, $XDG_RUNTIME_DIR/containers/auth.json or root's /run/containers/0/auth.json, and
// containers/auth.json in $XDG_CONFIG_HOME or ~/.config. A file may name credential helpers, which are run as programs.
// Finding no credentials is not an error.
func FindCredentials(n oci.Name, authFile string) (Credentials, error) {
	if authFile == "" {
		authFile = os.Getenv("REGISTRY_AUTH_FILE")
	}
	for _, candidate := range authFiles(authFile) {
		file, err := readAuthFile(candidate)
		if errors.Is(err, fs.ErrNotExist) && authFile == "" {
			continue
		}
		if err != nil {
			return Credentials{}, fmt.Errorf("reading credentials for %s from %s: %w", n.Registry, candidate, err)
		}
		found, err := find(file, n)
		if err != nil || found != (Credentials{}) {
			return found, err
		}
	}
	return Credentials{}, nil
}

// SecretCredentials looks up the credentials for a name in an image pull secret, which has the format of Docker's config.json.
// It never runs a credential helper. Finding no credentials is not an error.
func SecretCredentials(n oci.Name, secret []byte) (Credentials, error) {
	file, err := config.LoadFromReader(bytes.NewReader(secret))
	if err != nil { // it could quote the secret
		return Credentials{}, errors.New("an image pull secret is not in the format of Docker's config.json")
	}
	for scope := n.Registry + "/" + n.Repository; len(scope) > 1; scope = path.Dir(scope) {
		if auth, ok := stored(file, scope); ok {
			return credentialsOf(auth), nil
		}
	}
	return Credentials{}, nil
}

func authFiles(given string) []string {
	if given != "" {
		return []string{given}
	}
	var files []string
	home, _ := os.UserHomeDir() // "" for a service that has none
	switch dir := os.Getenv("DOCKER_CONFIG"); {
	case dir != "":
		files = append(files, filepath.Join(dir, "config.json"))
	case home != "":
		files = append(files, filepath.Join(home, ".docker", "config.json"))
	}
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		files = append(files, filepath.Join(dir, "containers", "auth.json"))
	} else if os.Getuid() == 0 { // as after sudo podman login
		files = append(files, "/run/containers/0/auth.json")
	}
	switch dir := os.Getenv("XDG_CONFIG_HOME"); {
	case dir != "":
		files = append(files, filepath.Join(dir, "containers", "auth.json"))
	case home != "":
		files = append(files, filepath.Join(home, ".config", "containers", "auth.json"))
	}
	return files
}

func readAuthFile(path string) (*configfile.ConfigFile, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return config.LoadFromReader(f)
}

// find returns the credentials for the longest namespace of the name that the file has, or else those for its registry.
func find(file *configfile.ConfigFile, n oci.Name) (Credentials, error) {
	for scope := n.Registry + "/" + n.Repository; strings.Contains(scope, "/"); scope = path.Dir(scope) {
		if auth, ok := stored(file, scope); ok {
			return credentialsOf(auth), nil
		}
	}
	// docker/cli asks the helpers and DOCKER_AUTH_CONFIG. It must not match the keys of the file: it would take any namespace
	// for the whole registry, and knows Docker Hub only by its URL.
	helpers := *file
	helpers.AuthConfigs = nil
	auth, err := helpers.GetAuthConfig(n.Registry)
	if helper := file.CredentialHelpers[dockerHub]; n.Registry == dockerHub && helper != "" {
		auth, err = credentials.NewNativeStore(&helpers, helper).Get(dockerHub)
	}
	if err != nil {
		return Credentials{}, fmt.Errorf("credentials for %s: %w", n.Registry, err)
	}
	if credentialsOf(auth) == (Credentials{}) {
		auth, _ = stored(file, n.Registry)
	}
	return credentialsOf(auth), nil
}

func credentialsOf(c types.AuthConfig) Credentials {
	return Credentials{Username: c.Username, Password: c.Password, IdentityToken: c.IdentityToken, RegistryToken: c.RegistryToken}
}

// stored returns the entry of the file for a registry or a namespace. An exact key wins over other spellings.
func stored(file *configfile.ConfigFile, scope string) (types.AuthConfig, bool) {
	for _, key := range append([]string{scope}, slices.Sorted(maps.Keys(file.AuthConfigs))...) {
		if auth := file.AuthConfigs[key]; scopeOf(key) == scope && credentialsOf(auth) != (Credentials{}) {
			return auth, true
		}
	}
	return types.AuthConfig{}, false
}

const dockerHub = "docker.io"

// scopeOf returns the registry or namespace that a key of "auths" stands for. Podman writes those as they are
// (containers-auth.json(5)). Docker writes a host or the URL of its API.
func scopeOf(key string) string {
	rest := strings.TrimPrefix(strings.TrimPrefix(key, "https://"), "http://")
	host, namespace, _ := strings.Cut(rest, "/")
	if rest != key || namespace == "v1/" || namespace == "v2/" {
		namespace = ""
	}
	if host == "index.docker.io" || host == "registry-1.docker.io" {
		host = dockerHub
	}
	return path.Join(host, namespace)
}

// AuthFiles returns the files that [FindCredentials] may read.
func AuthFiles(authFile string) []string {
	return authFiles(cmp.Or(authFile, os.Getenv("REGISTRY_AUTH_FILE")))
}
