package state

import "maps"

// NamespaceKey returns the key of a Namespace object, which lies in its own namespace.
func NamespaceKey(name string) ObjectKey {
	return ObjectKey{Kind: ObjectNamespace, Namespace: name, Name: name}
}

// NamespaceLabels returns the labels of a namespace. One without an object has only [LabelNamespace].
func (v View) NamespaceLabels(name string) map[string]string {
	labels := map[string]string{}
	if o, ok := v.Object(NamespaceKey(name)); ok {
		maps.Copy(labels, metaOf(o.Manifest).Labels)
	}
	labels[LabelNamespace] = name
	return labels
}
