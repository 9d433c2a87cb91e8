package api

import (
	"strconv"
	"strings"

	"klatch/internal/access"
	"klatch/internal/appcache"
)

// This file lets other calls carry the check of the application caches; see docs/contributing/cache-protocol.md.

// cacheCheckHeader has "EPOCH SOURCE" in a request. In a response, "SCOPE=GENERATION" follows for each purged scope.
const cacheCheckHeader = "Klatch-Cache-Check"

// cachePosition returns the position in the request's cacheCheckHeader, if that is valid.
func (c Call) cachePosition() (_ appcache.Position, ok bool) {
	number, source, found := strings.Cut(c.Request.Header.Get(cacheCheckHeader), " ")
	if !found {
		return appcache.Position{}, false
	}
	epoch, err := strconv.ParseUint(number, 10, 64)
	return appcache.Position{Source: source, Epoch: epoch}, err == nil
}

// carryCacheCheck adds a check to the response, if the request asks for one, and if that needs no waiting. Call it
// after the call's own work, so that the check includes the writes of a lock's previous holder.
func (c Call) carryCacheCheck() {
	from, asked := c.cachePosition()
	if !asked || !c.Caller.Allows(access.Write, c.tenant.Name) { // the scope that a check of its own needs
		return
	}
	if reply, ok := c.api.Caches.CarriedCheck(c.tenant.Space, from); ok {
		c.setCacheCheck(reply)
	}
}

func (c Call) setCacheCheck(reply appcache.CheckReply) {
	text := strconv.AppendUint(make([]byte, 0, 64), reply.Epoch, 10)
	text = append(append(text, ' '), reply.Source...)
	for scope, generation := range reply.Purged {
		text = append(append(text, ' '), scope...)
		text = strconv.AppendUint(append(text, '='), generation, 10)
	}
	c.SetHeader(cacheCheckHeader, string(text))
}
