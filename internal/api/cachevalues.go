package api

import (
	"bytes"
	jsonv2 "encoding/json/v2"
	"net/http"
	"slices"
	"strconv"

	"klatch/internal/appcache"
	"klatch/internal/http/problem"
)

// valuesType is the media type of the application caches' calls whose values are not encoded. Base64 inside JSON takes
// most of the time of a large call, at both ends. The body is one line of JSON, in which an item has "length" in place
// of "value". The values follow, in the order of their items.
const valuesType = "application/vnd.klatch.values"

// readWithValues decodes the body of a fill or a put into v, which includes req.
func (c Call) readWithValues(v any, req *appcache.FillRequest) error {
	text, err := c.readBody(appcache.MaxLargeBodyBytes)
	if err != nil {
		return err
	}
	var values []byte
	if hasMediaType(c.Request.Header.Get("Content-Type"), valuesType) {
		text, values, _ = bytes.Cut(text, []byte("\n"))
	}
	if err := c.parseJSON(text, v); err != nil {
		return err
	}
	for i := range req.Items {
		item := &req.Items[i]
		if item.Length == 0 {
			continue
		}
		if item.Length < 0 || item.Length > len(values) || len(item.Value) > 0 {
			return problem.BadRequest(`The "length" of item %d must take the place of its "value", and that many `+
				`bytes must follow the first line of a body of type %s. No changes were made.`, i, valuesType)
		}
		item.Value = bytes.Clone(values[:item.Length]) // the leader keeps it, and must not keep the whole body
		values = values[item.Length:]
	}
	if len(values) > 0 {
		return problem.BadRequest("The body has %d bytes after its last value. No changes were made.", len(values))
	}
	return nil
}

// encodedValues is the memory that a response in JSON needs for each byte of its values: their base64, in two buffers.
const encodedValues = 3

// writeItems responds to a get, with valuesType if the request accepts that. It modifies items.
func (c Call) writeItems(items []appcache.Item) error {
	// The operation is a POST, but has applied no write. So unlike those of writes, its response can be refused.
	size := 0
	for _, item := range items {
		size += len(item.Value)
	}
	isBinary := hasMediaType(c.Request.Header.Get("Accept"), valuesType)
	if !isBinary {
		size *= encodedValues
	}
	if err := c.held.Await(c.Context(), c.capped(size)); err != nil {
		return err
	}
	body := map[string]any{"items": items}
	if size == 0 || !isBinary {
		return c.writeJSON(http.StatusOK, body)
	}
	parts := [][]byte{nil, []byte("\n")}
	for i := range items {
		parts = append(parts, items[i].Value)
		items[i].Length = len(items[i].Value)
		items[i].Value = nil
	}
	var err error
	if parts[0], err = jsonv2.Marshal(body, jsonOptions); err != nil {
		return errEncoding
	}
	whole := slices.Concat(parts...)
	c.SetHeader("Content-Type", valuesType)
	c.SetHeader("Content-Length", strconv.Itoa(len(whole)))
	c.SetHeader("Cache-Control", "no-store")
	return c.write(http.StatusOK, whole)
}
