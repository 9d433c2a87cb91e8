package klatchecho_test

import (
	"cmp"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/labstack/echo/v5"

	"klatch"
	"klatch/session"
	klatchecho "klatch/session/echo"
)

func ExampleMiddleware() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	router := echo.New()
	router.Use(klatchecho.Middleware(node))
	router.GET("/", func(c *echo.Context) error {
		if klatchecho.From(c).Add("articles", 1) > 2 {
			return echo.ErrTooManyRequests
		}
		return c.String(http.StatusOK, "a free article")
	})

	var cookies []*http.Cookie
	for range 3 {
		request, response := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
		for _, cookie := range cookies {
			request.AddCookie(cookie)
		}
		router.ServeHTTP(response, request)
		cookies = response.Result().Cookies()
		fmt.Println(response.Code)
	}
	// Output:
	// 200
	// 200
	// 429
}

// Echo's error handler can also render the errors of the session middleware.
func ExampleMiddleware_errorPage() {
	config := klatch.Config{Store: "memory:", Locking: klatch.Locking{ReadOnly: []string{"/"}}}
	e := echo.New()
	e.HTTPErrorHandler = func(c *echo.Context, err error) {
		if response, _ := echo.UnwrapResponse(c.Response()); response == nil || !response.Committed {
			_ = c.String(cmp.Or(echo.StatusCode(err), http.StatusInternalServerError), "Sorry!")
		}
	}
	config.OnError = func(w http.ResponseWriter, r *http.Request, err error) {
		e.HTTPErrorHandler(e.NewContext(r, w), echo.NewHTTPError(session.Status(err), "").Wrap(err))
	}
	node, err := klatch.Open(config)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	e.Use(klatchecho.Middleware(node))
	e.GET("/", func(c *echo.Context) error { return c.JSON(http.StatusOK, klatchecho.From(c).Add("visits", 1)) })

	response := httptest.NewRecorder()
	e.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", nil))
	fmt.Println(response.Code, response.Body)
	// Output: 403 Sorry!
}
