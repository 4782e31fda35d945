package broken

const decide = "agent/migrate/decide/"

// handoverBreaks has the rules of an armed move.
func handoverBreaks() []Break {
	return []Break{
		{"abort without promise", []Edit{{
			"state/abort.go",
			"	case !g.Armed:\n",
			"	case !g.Armed, g.MayRunAtTarget():\n",
		}}},
		{"target promises after taking", []Edit{{
			decide + "arm.go",
			"t.mayHave(Restore, Ready)",
			"false",
		}}},
		{"hand-over after promise", []Edit{{
			decide + "source.go",
			"	case s.stopped:\n		s.abort()\n	case step == Final",
			"	case s.stopped:\n		if s.abort(); step == Final && s.move.Armable {\n			s.emit(Do{Handover})\n		}\n	case step == Final",
		}}},
		{"hand-over not noted", []Edit{{
			decide + "source.go",
			"		s.note(Handover)\n",
			"		s.journal = append(s.journal, Handover)\n		s.do(Handover)\n",
		}}},
		{"reboot forgets hand-over", []Edit{{
			decide + "settle.go",
			"s.mayHave(Handover, Freeze)",
			"s.has(Handover)",
		}}},
		{"reboot forgets taking", []Edit{{
			decide + "arm.go",
			"t.mayHave(Restore, Ready)",
			"t.has(Restore)",
		}}},
		{"rebooted source restarts", []Edit{{
			decide + "settle.go",
			"	case undecided:\n",
			"	case undecided:\n		if s.has(Rebooted) && phase(r) == state.Reserved {\n			s.finish(Stayed)\n			break\n		}\n",
		}, {
			"state/duty.go",
			"	case g == nil && pod.Node == node:\n",
			"	case (g == nil || g.Armed) && pod.Node == node:\n",
		}}},
		{"arm outlives its lease", []Edit{{
			decide + "takeover.go",
			"	t.armed = false\n",
			"",
		}, { // this would end the move in time
			decide + "arm.go",
			"(r.Migration.Recalled || targetLost(r))",
			"r.Migration.Recalled",
		}}},
		{"lost source frees armed pod", []Edit{{
			"state/abortandfailover.go",
			"	case g.MayRunAtTarget():\n",
			"	case false:\n",
		}, {
			"state/failover_plan.go",
			"	case !g.MayRunAtTarget():\n",
			"	case !g.MayRunAtTarget() || !d.lost(g.Target):\n",
		}}},
		{"lost target loses nothing", []Edit{{
			"state/abort.go",
			"		m.revive(g)\n",
			"		m.abort(g, c.Reason)\n",
		}}},
		{"member resumes alone", []Edit{{
			decide + "takeover.go",
			"t.armed && (t.move.Group == \"\" || t.accompanied)",
			"t.armed",
		}}},
		{"restore forgets arming", []Edit{{
			"state/rebuild.go",
			"	r.armMigrations(m)\n",
			"",
		}}},
	}
}
