package api

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// maxDeadline limits the deadline of a site's drain.
const maxDeadline = 30 * 24 * time.Hour

// SiteDrains drains whole sites. [DrainOptions.TimeoutMS] is the deadline, and a Parallel of 0 leaves the number of moves to the links.
// [DrainReport.Node] is the site.
type SiteDrains interface {
	DrainSite(ctx context.Context, site string, o DrainOptions, progress DrainProgress) (DrainReport, error)
	UndrainSite(ctx context.Context, site string, o DrainOptions, progress DrainProgress) (DrainReport, error)
	CancelSiteDrain(ctx context.Context, site string) error
}

// ForecastProgress is a [DrainProgress] that also receives the plan of a site's drain, before anything else.
type ForecastProgress interface {
	DrainProgress
	Forecast(*droverv1.DrainForecast)
}

func (r drainRelay) Forecast(f *droverv1.DrainForecast) {
	r.put(&droverv1.DrainResponse{Part: &droverv1.DrainResponse_Forecast{Forecast: f}})
}

// NewSiteDrainsHandler returns the path and the handler of the SiteDrains service.
func NewSiteDrainsHandler(sites SiteDrains, options ...connect.HandlerOption) (string, http.Handler) {
	return droverv1connect.NewSiteDrainsHandler(siteDrainsHandler{sites}, options...)
}

type siteDrainsHandler struct{ sites SiteDrains }

func (h siteDrainsHandler) DrainSite(ctx context.Context, req *droverv1.SiteDrainRequest, stream *connect.ServerStream[droverv1.DrainResponse]) error {
	return followSite(ctx, req, stream, h.sites.DrainSite)
}

func (h siteDrainsHandler) UndrainSite(ctx context.Context, req *droverv1.SiteDrainRequest, stream *connect.ServerStream[droverv1.DrainResponse]) error {
	return followSite(ctx, req, stream, h.sites.UndrainSite)
}

func (h siteDrainsHandler) CancelSiteDrain(ctx context.Context, req *droverv1.CancelSiteDrainRequest) (*droverv1.CancelDrainResponse, error) {
	return &droverv1.CancelDrainResponse{}, h.sites.CancelSiteDrain(ctx, req.GetSite())
}

type siteDrain func(ctx context.Context, site string, o DrainOptions, p DrainProgress) (DrainReport, error)

func followSite(ctx context.Context, req *droverv1.SiteDrainRequest, stream *connect.ServerStream[droverv1.DrainResponse], do siteDrain) error {
	o := DrainOptions{Parallel: int(req.GetParallel()), To: req.GetTo(), TimeoutMS: req.GetDeadlineMs(), DryRun: req.GetDryRun(), Return: req.GetReturnPods()}
	switch {
	case o.Parallel < 0:
		return Errorf(InvalidArgument, "", "the number of parallel moves can't be negative")
	case o.TimeoutMS < 0 || o.TimeoutMS > maxDeadline.Milliseconds():
		return Errorf(InvalidArgument, "", "the deadline must be between 0 and %.0fh", maxDeadline.Hours())
	}
	return streamDrain(stream, func(p DrainProgress) (DrainReport, error) { return do(ctx, req.GetSite(), o, p) })
}

func (o DrainOptions) forSite(site string) *droverv1.SiteDrainRequest {
	return &droverv1.SiteDrainRequest{Site: site, To: o.To, Parallel: int64(o.Parallel), DeadlineMs: o.TimeoutMS, DryRun: o.DryRun, ReturnPods: o.Return}
}

// DrainSite cordons a site's nodes, and moves their pods and volumes to other sites. It treats ctx as DrainNode does.
func (c *Client) DrainSite(ctx context.Context, site string, o DrainOptions, progress DrainProgress) (DrainReport, error) {
	stream, err := c.siteDrains.DrainSite(ctx, o.forSite(site))
	if err != nil {
		return DrainReport{}, c.wrap(err)
	}
	return c.followDrain(stream, "draining site "+site, progress)
}

// UndrainSite uncordons a site's nodes. With o.Return, it also moves their pods back.
func (c *Client) UndrainSite(ctx context.Context, site string, o DrainOptions, progress DrainProgress) (DrainReport, error) {
	stream, err := c.siteDrains.UndrainSite(ctx, o.forSite(site))
	if err != nil {
		return DrainReport{}, c.wrap(err)
	}
	return c.followDrain(stream, "undraining site "+site, progress)
}

// CancelSiteDrain ends a site's drain or undrain that was started through the same agent.
func (c *Client) CancelSiteDrain(ctx context.Context, site string) error {
	_, err := c.siteDrains.CancelSiteDrain(ctx, &droverv1.CancelSiteDrainRequest{Site: site})
	return c.wrap(err)
}
