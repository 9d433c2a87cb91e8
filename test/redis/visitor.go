package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"time"
)

var transport = &http.Transport{MaxIdleConnsPerHost: visitors}

// visitor is a browser with a session. It sends its latest cookie to every port on 127.0.0.1, so an application's
// processes look like one site. This matters because klatch's cookie carries the session version.
type visitor struct{ client *http.Client }

// newVisitor creates a session with one value, named first.
func newVisitor(site string) (visitor, error) {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return visitor{}, err
	}
	v := visitor{&http.Client{Jar: jar, Transport: transport, Timeout: 5 * time.Second}}
	if _, err = v.get(site + "/set?name=first"); err == nil && v.cookie() == "" {
		err = fmt.Errorf("%s sets no cookie", site)
	}
	return v, err
}

// get returns the body of a response. Any status but 200 is an error.
func (v visitor) get(url string) (string, error) {
	response, err := v.client.Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", url, response.Status)
	}
	return string(body), err
}

// cookie returns the session cookie as NAME=VALUE, or "" if there is none.
func (v visitor) cookie() string {
	if cookies := v.client.Jar.Cookies(&url.URL{Scheme: "http", Host: "127.0.0.1"}); len(cookies) > 0 {
		return cookies[0].String()
	}
	return ""
}
