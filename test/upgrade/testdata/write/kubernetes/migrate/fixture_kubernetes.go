package migrate

import (
	"encoding/json"
	"errors"
)

// WriteKubernetesFixture leaves in dir the source's journal of fixturePlan, as extend has changed it, and returns that plan.
func WriteKubernetesFixture(dir string, extend func(*Plan)) (plan Plan, err error) {
	if err := errors.Join(MakeJournals(dir), json.Unmarshal([]byte(fixturePlan), &plan)); err != nil {
		return plan, err
	}
	extend(&plan)
	j, err := createJournal(dir, AsSource, plan)
	if err != nil {
		return plan, err
	}
	return plan, j.Begin("reserve")
}
