package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

const (
	checkEvery  = 15 * time.Second
	stampLayout = "20060102T150405Z"
)

// scheduledName matches NODE-TIME-KEYS.age. KEYS changes with the keys that only servers have, so a rotation makes a backup due.
var scheduledName = regexp.MustCompile(`^(.+)-(\d{8}T\d{6}Z)-([0-9a-f]{8})\.age$`)

func keysOf(v state.View) string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, v.AcceptedKeys(state.KeyCA), v.AcceptedKeys(state.KeySecrets))))
}

// Problem says why the last scheduled backup failed, or is "".
func (s *Service) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

func (s *Service) runSchedule(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(checkEvery):
		}
		problem := ""
		if err := s.backUpIfDue(ctx, time.Now()); err != nil && ctx.Err() == nil {
			if problem = "the scheduled backup failed: " + err.Error(); s.Problem() == "" {
				s.Log.Error("the scheduled backup failed", "err", err)
			}
		}
		s.mu.Lock()
		s.problem = problem
		s.mu.Unlock()
	}
}

// backUpIfDue writes a backup unless the directory has a recent one, and then removes this server's oldest.
func (s *Service) backUpIfDue(ctx context.Context, now time.Time) error {
	c := s.Config.Backup
	if err := durable.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(c.Dir) // by name, so oldest first
	if err != nil {
		return err
	}
	var earlier []string
	keys := keysOf(s.Mesh.View())
	for _, e := range entries {
		name := scheduledName.FindStringSubmatch(e.Name())
		if name == nil || name[1] != s.Config.Node {
			continue
		}
		if at, err := time.Parse(stampLayout, name[2]); err == nil && name[3] == keys && now.Sub(at).Abs() < time.Duration(c.Every) {
			return nil
		}
		earlier = append(earlier, filepath.Join(c.Dir, e.Name()))
	}
	if err := s.backUp(ctx, now); err != nil {
		return err
	}
	for _, path := range earlier[:max(0, len(earlier)+1-int(c.Keep))] {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) backUp(ctx context.Context, now time.Time) error {
	to, err := Recipients("", s.Config.Backup.Recipients)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	if err := s.Mesh.Sync(ctx); err != nil { // a server that is cut off must not pass off an old state as new
		return err
	}
	last, err := s.GetLastState(ctx, nil)
	if err != nil {
		return err
	}
	a, err := Take(s.Config, last, now)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s-%s-%s.age", s.Config.Node, a.Created.Format(stampLayout), keysOf(a.View))
	return a.Save(filepath.Join(s.Config.Backup.Dir, name), to...)
}
