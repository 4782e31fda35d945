package migrate

import (
	"encoding/json"
	"errors"
)

// fixturePlan is JSON, so that a commit takes the fields that it knows.
const fixturePlan = `{
	"id": "m1.2", "source": "ams", "target": "fra", "mode": "pre-copy",
	"pod": {
		"name": "redis", "uid": "u1", "manifest": {"kind":"Pod"}, "addr": "10.88.0.2", "node": "ams", "epoch": 3,
		"containers": [{"name": "main", "image": "redis:7", "layers": ["sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"]}],
		"needs": {"cpu": 250, "volumes": ["data"]}, "created": "2026-01-02T03:04:05Z"
	},
	"terms": {
		"on_divergence": "hybrid", "downtime_budget": 200000000, "bandwidth": 1000000, "timeout": 60000000000,
		"stall_timeout": 30000000000, "files_last": true, "insists": true
	},
	"asked": "2026-01-02T04:00:00Z", "after": "m1", "again": 1, "chunks": true, "standby": "s1",
	"shared_pages": true, "huge_pages": true, "segment_pages": true, "locked_pages": true, "forked_pages": true
}`

// WriteFixture leaves in dir the journals of both ends of a move that is under way.
func WriteFixture(dir string) error {
	var plan Plan
	if err := json.Unmarshal([]byte(fixturePlan), &plan); err != nil {
		return err
	}
	for role, steps := range map[Role][]string{AsSource: {"reserve", "presync", "freeze"}, AsTarget: {"reserve", "restore"}} {
		j, err := createJournal(dir, role, plan)
		if err != nil {
			return err
		}
		for _, step := range steps {
			err = errors.Join(err, j.Begin(step))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
