package klatchgin_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/gin-gonic/gin"

	"klatch"
	klatchgin "klatch/session/gin"
)

func ExampleMiddleware() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.Use(klatchgin.Middleware(node))
	router.GET("/", func(c *gin.Context) {
		if klatchgin.From(c).Add("articles", 1) > 2 {
			c.AbortWithStatus(http.StatusTooManyRequests)
			return
		}
		c.String(http.StatusOK, "a free article")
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
