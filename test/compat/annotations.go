package main

import (
	"go/constant"
	"go/types"
	"regexp"
	"strings"
)

var reservedKey = regexp.MustCompile(`^([a-z]+\.)*drover\.dev/[a-z0-9-]+$`)

// annotationLines lists the keys of annotations, labels and finalizers: the named constants in drover's domain that the code uses.
// Host manifests and Kubernetes read some keys separately, so a key also has a line for each of the two that uses it.
func (t *tree) annotationLines() (lines []string) {
	for _, p := range t.product() {
		for _, object := range p.TypesInfo.Uses {
			c, ok := object.(*types.Const)
			if !ok || c.Val().Kind() != constant.String || !reservedKey.MatchString(constant.StringVal(c.Val())) {
				continue
			}
			key := constant.StringVal(c.Val())
			lines = append(lines, key)
			switch {
			case p.PkgPath == t.module+"/agent/pod":
				lines = append(lines, key+" on hosts")
			case strings.Contains(p.PkgPath, "/kube"):
				lines = append(lines, key+" on Kubernetes")
			}
		}
	}
	return lines
}
