package main

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
)

// The chart's CustomResourceDefinitions describe the same types.
const (
	group             = "chancery-project.github.io"
	kindIssuer        = "ChanceryIssuer"
	kindClusterIssuer = "ChanceryClusterIssuer"
)

func addIssuerKinds(s *runtime.Scheme) {
	v1 := schema.GroupVersion{Group: group, Version: "v1"}
	s.AddKnownTypes(v1, &ChanceryIssuer{}, &ChanceryIssuerList{}, &ChanceryClusterIssuer{}, &ChanceryClusterIssuerList{})
	metav1.AddToGroupVersion(s, v1)
}

// ChanceryIssuer signs the requests of its own namespace.
type ChanceryIssuer struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   IssuerSpec   `json:"spec"`
	Status IssuerStatus `json:"status,omitzero"`
}

// ChanceryClusterIssuer signs the requests of every namespace.
type ChanceryClusterIssuer ChanceryIssuer

// IssuerSpec selects an issuer and a profile in Chancery.
type IssuerSpec struct {
	Issuer  string `json:"issuer"`
	Profile string `json:"profile"`
}

// IssuerStatus has the condition Ready.
type IssuerStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// newIssuer returns an empty issuer for a key, and a view of its fields. A key without a namespace
// is that of a cluster-wide issuer.
func newIssuer(key kube.ObjectKey) (kube.Object, *ChanceryIssuer) {
	is := new(ChanceryIssuer)
	if key.Namespace == "" {
		return (*ChanceryClusterIssuer)(is), is
	}
	return is, is
}

// ChanceryIssuerList is a list of ChanceryIssuer.
type ChanceryIssuerList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`

	Items []ChanceryIssuer `json:"items"`
}

// ChanceryClusterIssuerList is a list of ChanceryClusterIssuer.
type ChanceryClusterIssuerList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`

	Items []ChanceryClusterIssuer `json:"items"`
}

func (is *ChanceryIssuer) clone() *ChanceryIssuer {
	return &ChanceryIssuer{is.TypeMeta, *is.DeepCopy(), is.Spec, IssuerStatus{slices.Clone(is.Status.Conditions)}}
}

// DeepCopyObject implements runtime.Object.
func (is *ChanceryIssuer) DeepCopyObject() runtime.Object { return is.clone() }

// DeepCopyObject implements runtime.Object.
func (is *ChanceryClusterIssuer) DeepCopyObject() runtime.Object {
	return (*ChanceryClusterIssuer)((*ChanceryIssuer)(is).clone())
}

// DeepCopyObject implements runtime.Object.
func (l *ChanceryIssuerList) DeepCopyObject() runtime.Object {
	out := &ChanceryIssuerList{TypeMeta: l.TypeMeta, ListMeta: *l.DeepCopy()}
	for _, is := range l.Items {
		out.Items = append(out.Items, *is.clone())
	}
	return out
}

// DeepCopyObject implements runtime.Object.
func (l *ChanceryClusterIssuerList) DeepCopyObject() runtime.Object {
	out := &ChanceryClusterIssuerList{TypeMeta: l.TypeMeta, ListMeta: *l.DeepCopy()}
	for _, is := range l.Items {
		out.Items = append(out.Items, ChanceryClusterIssuer(*(*ChanceryIssuer)(&is).clone()))
	}
	return out
}
