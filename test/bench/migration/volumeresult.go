package migration

// VolumeResult is what RunVolume found. Its JSON names are stable.
type VolumeResult struct {
	Files   int           `json:"files"`
	Size    int64         `json:"size_bytes"`
	Churn   float64       `json:"churn_pct_per_s"` // of the size, overwritten
	RateBit int64         `json:"rate_bit"`        // of the link; 0 is unlimited
	RTTms   float64       `json:"rtt_ms"`
	Machine Machine       `json:"machine"`
	Runs    []VolumeTrial `json:"runs"`
	Median  *VolumeTrial  `json:"median"` // of each number by itself; nil without a run
}

// VolumeTrial is one move of a pod with its volume, and its way back.
type VolumeTrial struct {
	PresyncMS    float64       `json:"presync_ms"`    // while the pod ran, before its memory was sent
	PresyncBytes int64         `json:"presync_bytes"` // of files, while the pod ran
	FrozenMS     float64       `json:"frozen_ms"`     // from the end of the dump until the target had the files
	FrozenBytes  int64         `json:"frozen_bytes"`  // of files, under the freeze
	ClientGapMS  float64       `json:"client_gap_ms"` // the longest that a client went without an answer
	DowntimeMS   float64       `json:"downtime_ms"`   // from the freeze to the resume
	TreesEqual   bool          `json:"trees_equal"`   // after both moves every file was as the pod had written it
	ReturnBytes  int64         `json:"return_bytes"`  // of files, on the way back
	Against      []VolumeRival `json:"against"`
}

// VolumeRival is the same by other means.
type VolumeRival struct {
	Name      string  `json:"name"`
	PresyncMS float64 `json:"presync_ms"` // while the pod ran
	FinalMS   float64 `json:"final_ms"`   // when it had stopped
	Bytes     int64   `json:"bytes"`

	SameChanges *SameChanges `json:"same_changes,omitempty"` // of rsync
}

// SameChanges is what crosses, both ways and in bytes of IP packets, to bring a copy up to date after the pod has written for 10 s.
type SameChanges struct {
	RsyncBytes  int64 `json:"rsync_bytes"`
	DroverBytes int64 `json:"drover_bytes"` // of a whole move, with the pod's memory
}

// medianVolume is the run whose every number is the median of the runs'; trees must have been equal in all.
func medianVolume(runs []VolumeTrial) *VolumeTrial {
	if len(runs) == 0 {
		return nil
	}
	number := func(of func(VolumeTrial) float64) float64 { return middle(runs, of) }
	count := func(of func(VolumeTrial) int64) int64 {
		return int64(middle(runs, func(t VolumeTrial) float64 { return float64(of(t)) }))
	}
	m := &VolumeTrial{
		PresyncMS:    number(func(t VolumeTrial) float64 { return t.PresyncMS }),
		PresyncBytes: count(func(t VolumeTrial) int64 { return t.PresyncBytes }),
		FrozenMS:     number(func(t VolumeTrial) float64 { return t.FrozenMS }),
		FrozenBytes:  count(func(t VolumeTrial) int64 { return t.FrozenBytes }),
		ClientGapMS:  number(func(t VolumeTrial) float64 { return t.ClientGapMS }),
		DowntimeMS:   number(func(t VolumeTrial) float64 { return t.DowntimeMS }),
		ReturnBytes:  count(func(t VolumeTrial) int64 { return t.ReturnBytes }),
		TreesEqual:   true, Against: []VolumeRival{},
	}
	for _, t := range runs {
		m.TreesEqual = m.TreesEqual && t.TreesEqual
	}
	for i, a := range runs[0].Against {
		m.Against = append(m.Against, VolumeRival{
			Name:      a.Name,
			PresyncMS: number(func(t VolumeTrial) float64 { return at(t.Against, i).PresyncMS }),
			FinalMS:   number(func(t VolumeTrial) float64 { return at(t.Against, i).FinalMS }),
			Bytes:     count(func(t VolumeTrial) int64 { return at(t.Against, i).Bytes }),
		})
		if a.SameChanges != nil {
			m.Against[i].SameChanges = &SameChanges{
				RsyncBytes:  count(func(t VolumeTrial) int64 { return t.Against[i].SameChanges.RsyncBytes }),
				DroverBytes: count(func(t VolumeTrial) int64 { return t.Against[i].SameChanges.DroverBytes }),
			}
		}
	}
	return m
}
