package migrate

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// copyRate is the measured rate, in bytes per second, at which CRIU writes images and reads them back.
const copyRate = 700 << 20

// Forecast estimates the move from a sample of the pod. Files and layers count at their full size, although less is
// sent if they compress or the target has them from an earlier move.
func (p Preflight) Forecast(look converge.Look) converge.Outlook {
	if s := p.Plan.Pod.Standby; s != nil && s.Node == p.Plan.Target && p.Offer.Chunks {
		return p.forecastToStandby(look, p.Plan.Asked.Sub(s.Taken))
	}
	out := p.forecastMemory(look)
	files := p.Facts.UpperBytes + p.MissingBytes()
	out.Bytes, out.Took = out.Bytes+files, out.Took+look.Takes(files)
	return out
}

// forecastToStandby estimates a move to a target that has an older copy of the pod.
func (p Preflight) forecastToStandby(look converge.Look, age time.Duration) converge.Outlook {
	if p.Plan.memory().Ahead {
		look.Behind = max(age, time.Second) // at least a second, since clocks may differ
	}
	out := p.forecastMemory(look)
	out.Then.Why += "; the target has its standby, and file changes since then are not counted"
	return out
}

func (p Preflight) forecastMemory(look converge.Look) converge.Outlook {
	const pageSize = 4096
	memory := int64(look.Present) * pageSize
	imaged := min(memory, p.Facts.Imaged(p.Offer.Omissions))
	copying := time.Duration(float64(imaged) / copyRate * float64(time.Second))
	out := converge.Forecast(p.Plan.limits(), look)
	once := converge.Outlook{DirtyRate: out.DirtyRate, Converges: true, Bytes: memory + look.Images, Then: converge.Decision{Share: 1}}
	once.Took = look.Takes(once.Bytes)
	switch {
	case p.Plan.Mode == StopCopy:
		once.Left, once.Then.Why = once.Took, "it is frozen until all of its memory has arrived"
		if p.Plan.Pod.Sleep != nil {
			once.Then.Why = "its memory travels like a file"
		}
		return once
	case p.Plan.Mode == PostCopy:
		first := min(memory, int64(look.Shared)*pageSize+imaged)
		once.Left, once.Then.Why = look.Takes(look.Images+first), "its memory is sent after it resumes at the target"
		if first >= 1<<20 {
			once.Then.Why += fmt.Sprintf(", except for %d MiB that the restore needs", first>>20)
		}
		return once
	case p.Plan.Mode == Hybrid, out.Then.Do == converge.Hybrid:
		dirty := int64(out.Then.Dirty) * pageSize
		shared := int64(float64(dirty) * float64(look.Shared) / float64(max(look.Present, 1)))
		out.Took, out.Left = out.Took+out.Left, look.Takes(look.Images+shared)
		out.Converges = out.Converges || p.Plan.Mode == Hybrid
		out.Then.Why = fmt.Sprintf("the memory still dirty by then, about %d MiB, is sent after it resumes at the target", (dirty-shared)>>20)
	default:
		if out.Took += out.Left; out.Converges {
			out.Then.Why = "it converges"
		}
	}
	out.Took, out.Left = out.Took+copying, out.Left+copying
	return out
}
