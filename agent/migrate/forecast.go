package migrate

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// copyRate is how many bytes a second CRIU writes to images and reads from them again, as measured: docs/BENCHMARKS.md.
const copyRate = 700 << 20

// Forecast says what the move would take, by what a look at the pod has found. Files and layers count with their size: less crosses of
// those that can be packed, or that the target has from an earlier visit.
func (p Preflight) Forecast(look converge.Look) converge.Outlook {
	if s := p.Plan.Pod.Standby; s != nil && s.Node == p.Plan.Target && p.Offer.Chunks {
		return p.forecastToStandby(look, p.Plan.Asked.Sub(s.Taken))
	}
	out := p.forecastMemory(look)
	files := p.Facts.UpperBytes + p.MissingBytes()
	out.Bytes, out.Took = out.Bytes+files, out.Took+look.Takes(files)
	return out
}

// forecastToStandby is for a target that has the pod as it was some time ago.
func (p Preflight) forecastToStandby(look converge.Look, age time.Duration) converge.Outlook {
	if p.Plan.memory().Ahead {
		look.Behind = max(age, time.Second) // whatever the clocks say
	}
	out := p.forecastMemory(look)
	out.Then.Why += "; its standby is there, and what has changed of its files since is not counted"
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
		once.Left, once.Then.Why = once.Took, "it stands still until all of its memory has arrived"
		return once
	case p.Plan.Mode == PostCopy:
		first := min(memory, int64(look.Shared)*pageSize+imaged)
		once.Left, once.Then.Why = look.Takes(look.Images+first), "its memory follows when it runs at the target"
		if first >= 1<<20 {
			once.Then.Why += fmt.Sprintf(", but for %d MiB that it can't be restored without", first>>20)
		}
		return once
	case p.Plan.Mode == Hybrid, out.Then.Do == converge.Hybrid:
		dirty := int64(out.Then.Dirty) * pageSize
		shared := int64(float64(dirty) * float64(look.Shared) / float64(max(look.Present, 1)))
		out.Took, out.Left = out.Took+out.Left, look.Takes(look.Images+shared)
		out.Converges = out.Converges || p.Plan.Mode == Hybrid
		out.Then.Why = fmt.Sprintf("what it has written by then, some %d MiB, follows when it runs at the target", (dirty-shared)>>20)
	default:
		if out.Took += out.Left; out.Converges {
			out.Then.Why = "it converges"
		}
	}
	out.Took, out.Left = out.Took+copying, out.Left+copying
	return out
}
