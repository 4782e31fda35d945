package server

import (
	"context"
	"log/slog"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/server/control"
)

func TestAServiceWithoutARouteIsNamed(t *testing.T) {
	s := &Server{Node: &node.Node{}, Backend: control.Backend{}, Log: slog.New(slog.DiscardHandler)}
	forUsers, forNodes := s.mount(feature.Work{
		API:     []feature.Route{feature.Service(droverv1connect.NewAlarmsHandler)(droverv1connect.UnimplementedAlarmsHandler{})},
		PeerAPI: []feature.Route{feature.Service(droverv1connect.NewColdMovesHandler)(droverv1connect.UnimplementedColdMovesHandler{})},
	})
	err := checkMounted(forNodes, false)
	require.ErrorContains(t, err, droverv1connect.UsersName)
	require.NotRegexp(t, "Alarms|ColdMoves|Pods|Taints|Kubelets", err.Error())
	require.ErrorContains(t, checkMounted(forNodes, true), droverv1connect.KubeletsName)
	require.ErrorContains(t, checkMounted(forUsers, false), droverv1connect.ColdMovesName, "users can't reach what is for nodes")
}

func TestTheWorkOfEveryFeatureIsRunInOrder(t *testing.T) {
	var all Features
	var want, ran []string
	for field, value := range reflect.ValueOf(&all).Elem().Fields() {
		want = append(want, field.Name)
		value.FieldByName("Work").Addr().Interface().(*feature.Work).AtStart.First(func(context.Context) { ran = append(ran, field.Name) })
	}
	work := all.Work()
	work.AtStart.Prepare(t.Context())
	require.Equal(t, want, ran)
}
