//go:build e2e && linux

package lifecycle

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// brokenLink breaks the link between two nodes that both reach a third. A subscriber on one of the two must still
// receive each save and the logout on the other, without a reset. The status and the metrics must show the detour.
func (s *site) brokenLink() {
	s.boot()
	s.awaitHealthy()
	writer, others := s.victim()
	reader := others[0]
	created, err := callJSON[struct{ ID, Secret string }](writer.process, http.MethodPost, "/v1/sessions", "{}")
	s.check(err)

	const relayed = " is broken, so notifications are relayed"
	s.isolate(writer, others[:1])
	s.await("both nodes to report the link", func() error {
		if err := writer.process.shows("/v1/cluster", reader.name+relayed); err != nil {
			return err
		}
		return reader.process.shows("/v1/cluster", writer.name+relayed)
	})

	ctx, cancel := context.WithTimeout(s.t.Context(), healLimit)
	defer cancel()
	url := fmt.Sprintf("http://%s%s/v1/events?topic=session:%s", reader.ip, apiPort, created.ID)
	subscribe, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	s.check(err)
	subscribe.Header.Set("Klatch-Client", "test")
	stream, err := httpClient.Do(subscribe)
	s.check(err)
	defer stream.Body.Close()

	var got, want []string
	for range 10 {
		_, err := addInSession(writer.process, "klatch="+created.Secret, 0)
		s.check(err)
		want = append(want, "changed")
	}
	s.wantStatus(http.StatusNoContent, writer, http.MethodDelete, apiPort+"/v1/sessions/"+created.ID)
	want = append(want, "destroyed")
	for lines := bufio.NewScanner(stream.Body); len(got) < len(want) && lines.Scan(); {
		if cause, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
			got = append(got, cause)
		}
	}
	if !slices.Equal(got, want) {
		s.violation("events on %s = %v, want %v", reader, got, want)
	}
	const forwarded = `klatch_bus_relayed_notifications_total{direction="forwarded"`
	s.check(atLeast(forwarded, s.total(forwarded, others[1:]...), int64(len(want))))

	s.heal()
	s.await("relaying to end", func() error { return writer.process.shows("/metrics", "klatch_bus_relayed_links 0") })
}
