//go:build hosts

package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/programs"
	"github.com/drover-mesh/drover/test/programs/manifests"
	"github.com/drover-mesh/drover/test/workload"
)

// Programs that compare the inode number, device number or birth time of their files move live with file-identity: keep. A lab
// can't show that, because its sites share one kernel's device numbers.
func TestFilesKeepTheirIdentity(t *testing.T) {
	w := newWorld(t, packPrograms)
	w.install(t)
	// Debian's CRIU can't move the JVM's admin socket.
	w.mustOnBoth(t, "apt-get install --yes --quiet=2 /root/drover-criu_*.deb")
	w.join(t)
	say("two hosts in a mesh")
	for _, s := range programs.IdentityStock() {
		t.Run(s.Name, func(t *testing.T) { w.moveAndUse(t, s) })
	}
	w.oopses(t)
}

func (w *world) moveAndUse(t *testing.T, s programs.Stock) {
	w.mustOnBoth(t, fmt.Sprintf("drover image load %s /root/%[1]s.tar && rm /root/%[1]s.tar", s.Name))
	must(t, w.h1, "drover pod run --node h1 -f /root/"+s.Name+".yaml")
	defer must(t, w.h1, "drover pod rm "+s.Name)
	trial := s.Begin(t, programs.Mesh{
		Dial: w.h1.dialPaced, Eventually: eventually, Timeout: patience,
		Drover: func(args ...string) (string, error) {
			limit, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			command := "drover"
			for _, arg := range args {
				command += " '" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
			}
			return w.h1.shell.run(limit, command)
		},
	})
	say("%s serves", s.Name)
	for _, to := range []string{"h2", "h1"} {
		// Few writes and a large budget spare the emulation further rounds of copying.
		trial.During(5*time.Second, func() {
			report := ask[api.Report](t, w.h1, "drover migrate "+s.Name+" --downtime-budget 30s --to "+to)
			assert.Empty(t, report.Warnings)
			say("%s moved to %s, and paused for %.0f ms", s.Name, to, report.DowntimeMS)
		})
		trial.Use()
	}
	trial.Finish()
}

func (w *world) mustOnBoth(t *testing.T, script string) {
	t.Helper()
	limit, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.NoError(t, w.both(limit, func(ctx context.Context, g *guest) error {
		_, err := g.shell.run(ctx, script)
		return err
	}), script)
}

// packPrograms adds the programs and the patched CRIU to the cargo.
func packPrograms(ctx context.Context, dir string) error {
	// Emulated hosts take a second for each few megabytes of an image, so this leaves out what no program reads.
	const trim = `mkdir "$2"
		tar --extract --file "$1" --directory "$2" --exclude=./usr/share/{doc,info,locale,man,zoneinfo,maven-repo} \
			--exclude={./dev/*,gconv,jmods,ct.sym,classes_nocoops.jsa,'lucene-[!c]*.jar'}
		tar --create --file "$2.tar" --directory "$2" .
		rm -r "$2"`
	for _, s := range programs.IdentityStock() {
		image, err := workload.TrixieImage(ctx, func(line string) { say("%s", line) }, s.Packages...)
		if err != nil {
			return err
		}
		manifest, err := manifests.Of(s.Name)
		path := filepath.Join(dir, s.Name)
		if err := errors.Join(err, os.WriteFile(path+".yaml", manifest, 0o600), run(ctx, "bash", "-efc", trim, "trim", image, path)); err != nil {
			return err
		}
	}
	return run(ctx, "../../configs/package/criu-deb.sh", firstVersion, dir)
}
