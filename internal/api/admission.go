package api

import (
	"bytes"
	"io"
	"time"

	"github.com/tidwall/gjson"

	"klatch/internal/budget"
	"klatch/internal/storage/monitor"
	"klatch/internal/tenant"
)

// logout says whether an operation ends sessions. Such requests have limits of their own.
type logout uint8

const (
	always  logout = iota + 1
	ifAsked        // by the [change] in the body
)

// admit applies the tenant's limits to a request. If it succeeds, the caller must release the limiter.
func (c *Call) admit(op Operation) (*tenant.Limiter, error) {
	if op.cacheLane != nil {
		limiter := c.tenant.Limiter.Cache(*op.cacheLane)
		return limiter, limiter.Acquire(time.Now())
	}
	if op.logout != always {
		err := c.admitOrdinary(op)
		if err == nil || op.logout != ifAsked || !c.asksForLogout() {
			return c.tenant.Limiter, err
		}
	}
	c.Request = c.Request.WithContext(monitor.ForLogout(c.Context()))
	limiter := c.tenant.Limiter.Logouts()
	return limiter, limiter.Acquire(time.Now())
}

// admitOrdinary acquires the tenant's limiter, unless the store would shed the request's write.
func (c Call) admitOrdinary(op Operation) error {
	if err := c.tenant.Limiter.Acquire(time.Now()); err != nil || op.writes == 0 {
		return err
	}
	err := c.api.AdmitWrite(c.tenant.Space, op.writes)
	if err != nil {
		c.tenant.Limiter.Release()
	}
	return err
}

// asksForLogout is like [change.logsOut] for a request that would otherwise be refused. That must stay cheap, so it
// only scans the body, and only a small one. If it returns true, the body can be read again.
func (c Call) asksForLogout() bool {
	if c.Request.ContentLength > budget.Small {
		return false
	}
	body, err := io.ReadAll(io.LimitReader(c.Request.Body, budget.Small+1))
	if err != nil || len(body) > budget.Small {
		return false
	}
	c.Request.Body = io.NopCloser(bytes.NewReader(body))
	return gjson.GetBytes(body, "user").Raw == `""` || gjson.GetBytes(body, "logoutOthers").Bool()
}
