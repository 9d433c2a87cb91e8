package klatchecho_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/labstack/echo/v4"

	"klatch"
	klatchecho "klatch/session/echov4"
)

func ExampleMiddleware() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	router := echo.New()
	router.Use(klatchecho.Middleware(node))
	router.GET("/", func(c echo.Context) error {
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
