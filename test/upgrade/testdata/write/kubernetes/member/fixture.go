package member

// WriteFixture saves in dir the record that fill has filled in.
func WriteFixture(dir string, fill func(pointer any)) error {
	var r record
	fill(&r)
	return (&Member{Dir: dir}).save(r)
}
