package main

import (
	"cmp"
	"context"
	"net/http"
	"os"
	"time"

	"golang.org/x/oauth2"

	"klatch/session"
)

func accessToken(ctx context.Context, s *session.Current, config *oauth2.Config) (*oauth2.Token, error) {
	token, err := session.Get[*oauth2.Token](s, "token")
	if err != nil || token.Valid() {
		return token, err
	}
	err = s.WithLock(ctx, func(ctx context.Context) error {
		token, err = session.Get[*oauth2.Token](s, "token") // another request may have refreshed it
		if err != nil || token.Valid() {
			return err
		}
		// If a browser's disconnect canceled the refresh, the old token would be spent and the new one lost.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*time.Second) // less than session.lock-wait
		defer cancel()
		token, err = config.TokenSource(ctx, token).Token()
		if err != nil {
			return err
		}
		return s.Set("token", token)
	})
	return token, err
}

func accessTokenWithoutBlock(ctx context.Context, s *session.Current, config *oauth2.Config) (*oauth2.Token, error) {
	token, err := session.Get[*oauth2.Token](s, "token")
	if err != nil || token.Valid() {
		return token, err
	}
	token, err = config.TokenSource(ctx, token).Token()
	if err != nil {
		return nil, err
	}
	return token, s.Set("token", token)
}

func expireToken(r *http.Request, s *session.Current) error {
	token, err := session.Get[oauth2.Token](s, "token")
	if err != nil {
		return err
	}
	token.RefreshToken = cmp.Or(r.FormValue("refresh"), token.RefreshToken)
	token.Expiry = time.Now()
	return s.Set("token", token)
}

func stamp(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("stamp") != "" {
			_ = session.From(r).Set("stamp", time.Now()) // the middleware reports a failed load
		}
		next(w, r)
	}
}

func callAPI(w http.ResponseWriter, r *http.Request) {
	issuer := os.Getenv("ISSUER")
	endpoint := oauth2.Endpoint{TokenURL: issuer + "/token", AuthStyle: oauth2.AuthStyleInParams}
	config := &oauth2.Config{ClientID: "shop", ClientSecret: "secret", Endpoint: endpoint}
	getToken := accessTokenWithoutBlock
	if r.FormValue("block") != "" {
		getToken = accessToken
	}
	token, err := getToken(r.Context(), session.From(r), config)
	if err != nil {
		http.Error(w, err.Error(), session.Status(err))
		return
	}
	response, err := oauth2.NewClient(r.Context(), oauth2.StaticTokenSource(token)).Get(issuer + "/me")
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer response.Body.Close()
	w.WriteHeader(response.StatusCode)
}
