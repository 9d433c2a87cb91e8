package api

import (
	"net/http"
	"time"

	"klatch/internal/http/problem"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/remember"
)

// rememberHeader carries a remember token: the secret that a client has tied to a "remember me" cookie.
const rememberHeader = "Klatch-Remember"

// rememberSession links the cookie's session to a remember token. With "idle", it first creates the token.
func (c Call) rememberSession() error {
	var body struct {
		Token sessiondb.Secret `json:"token"`
		Idle  duration         `json:"idle"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	if !body.Token.Valid() {
		return problem.BadRequest(`Field "token": send 128 or more random bits, ` +
			`as 22 to 128 letters, digits, "-" and "_".`)
	}
	proof := c.Request.Header.Get(proofHeader)
	var err error
	if body.Idle == 0 {
		err = remember.Of(c.sessions).Use(c.Context(), c.id, proof, body.Token)
	} else {
		err = remember.Of(c.sessions).Issue(c.Context(), c.id, proof, body.Token, time.Duration(body.Idle))
	}
	if err != nil {
		return err
	}
	return c.noContent()
}

// rememberToken returns the token in the request's header. A malformed one is no error: a browser may send any cookie.
func (c Call) rememberToken() (sessiondb.Secret, error) {
	token := c.Request.Header.Get(rememberHeader)
	if token == "" {
		return "", problem.BadRequest("Header %s is missing: send the remember token.", rememberHeader)
	}
	return sessiondb.Secret(token), nil
}

func (c Call) getRemembered() error {
	token, err := c.rememberToken()
	if err != nil {
		return err
	}
	user, idle, err := remember.Of(c.sessions).Check(c.Context(), token)
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, map[string]string{"user": user, "idle": duration(idle).String()})
}

func (c Call) forgetToken() error {
	token, err := c.rememberToken()
	if err != nil {
		return err
	}
	if err := remember.Of(c.sessions).Forget(c.Context(), token); err != nil {
		return err
	}
	return c.noContent()
}
