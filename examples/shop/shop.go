package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"html/template"
	"log"
	"net/http"
	"slices"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/gin-gonic/gin"

	"klatch"
	"klatch/session"
	klatchgin "klatch/session/gin"
)

//go:embed page.html
var pageHTML string

// catalogKey is the only key in the cache: the catalog is small enough to be cached as a whole.
const catalogKey = "all"

type shop struct {
	db      database
	catalog *klatch.Cache[string, []product]
}

func newShop(node *klatch.Node, db database) http.Handler {
	load := func(ctx context.Context, _ string) ([]product, error) { return db.Products(ctx) }
	// The TTL covers an instance that crashes between changing a price and invalidating it.
	s := shop{db, klatch.NewCache(node, "catalog", load, klatch.CacheOptions[string, []product]{
		TTL: time.Minute,
		// With a codec, one instance loads the catalog for all of them.
		Marshal: json.Marshal, Unmarshal: json.Unmarshal,
	})}

	router := gin.New()
	router.SetHTMLTemplate(template.Must(template.New("page").Parse(pageHTML)))
	router.Use(gin.Recovery(), klatchgin.Middleware(node))
	router.GET("/readyz", gin.WrapF(node.ServeReady))
	router.GET("/", handle(s.home))
	router.POST("/cart", handle(s.addToCart))
	router.POST("/login", handle(s.login))
	router.POST("/logout", handle(logout))
	router.POST("/price", handle(s.setPrice))
	router.GET("/live", handle(s.livePrices))
	return http.NewCrossOriginProtection().Handler(router)
}

// handle adapts a handler that takes the visitor's session and may fail.
func handle(handler func(*gin.Context, *session.Current) error) gin.HandlerFunc {
	return func(c *gin.Context) {
		if err := handler(c, klatchgin.From(c)); err != nil {
			log.Printf("%s %s: %v", c.Request.Method, c.FullPath(), err)
			c.String(http.StatusServiceUnavailable, "Sorry, please try again.")
		}
	}
}

// page is the data of page.html.
type page struct {
	User, Flash string
	Admin       bool
	Products    []product
	Cart        map[string]int // quantity by product
}

func (s shop) home(c *gin.Context, visitor *session.Current) (err error) {
	p := page{User: visitor.User(), Admin: visitor.Bool("admin"), Cart: map[string]int{}}
	if p.Products, err = s.catalog.Get(c.Request.Context(), catalogKey); err != nil {
		return err
	}
	for _, product := range p.Products {
		p.Cart[product.Name] = visitor.Int("cart:" + product.Name)
	}
	if p.Flash, err = session.Pop[string](visitor, "flash"); err != nil {
		return err
	}
	c.Negotiate(http.StatusOK, gin.Negotiate{Offered: []string{gin.MIMEHTML, gin.MIMEJSON}, HTMLName: "page", Data: p})
	return nil
}

func (s shop) addToCart(c *gin.Context, visitor *session.Current) error {
	name := c.PostForm("product")
	products, err := s.catalog.Get(c.Request.Context(), catalogKey)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(products, func(p product) bool { return p.Name == name }) {
		c.String(http.StatusNotFound, "We do not have this product.")
		return nil
	}
	visitor.Add("cart:"+name, 1) // atomic, so clicks in several tabs all count
	return goHome(c, nil)
}

func (s shop) login(c *gin.Context, visitor *session.Current) error {
	ctx, user := c.Request.Context(), c.PostForm("user")
	admin, err := s.db.Authenticate(ctx, user, c.PostForm("password"))
	if errors.Is(err, errWrongPassword) {
		return goHome(c, visitor.Set("flash", "Wrong name or password."))
	}
	if err != nil {
		return err
	}
	if err := visitor.Login(ctx, user); err != nil { // an anonymous visitor keeps the cart
		return err
	}
	return goHome(c, errors.Join(visitor.Set("admin", admin), visitor.Set("flash", "Welcome back!")))
}

func logout(c *gin.Context, visitor *session.Current) error {
	return goHome(c, visitor.Logout(c.Request.Context()))
}

func (s shop) setPrice(c *gin.Context, visitor *session.Current) error {
	if !visitor.Bool("admin") {
		c.String(http.StatusForbidden, "Only administrators can change prices.")
		return nil
	}
	var form struct {
		Product string `form:"product" binding:"required"`
		Cents   int    `form:"cents" binding:"min=1,max=1000000"`
	}
	if c.ShouldBind(&form) != nil {
		c.String(http.StatusBadRequest, "Give a product, and a price between 1 and 1,000,000 cents.")
		return nil // the response is written
	}
	ctx := context.WithoutCancel(c.Request.Context()) // invalidate even if the client disconnects
	err := s.db.SetPrice(ctx, form.Product, form.Cents)
	return goHome(c, errors.Join(err, s.catalog.Invalidate(ctx, catalogKey))) // a failed update may have committed
}

// livePrices sends the prices to a logged-in user every second, until the user logs out on any instance.
func (s shop) livePrices(c *gin.Context, visitor *session.Current) error {
	if visitor.User() == "" {
		c.Status(http.StatusUnauthorized)
		return nil
	}
	socket, err := websocket.Accept(c.Writer, c.Request, nil) // refuses other origins
	if err != nil {
		return nil // Accept has responded
	}
	ctx, stop := visitor.Watch(socket.CloseRead(context.Background()))
	defer stop()
	for ctx.Err() == nil && err == nil {
		err = s.sendPrices(socket)
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	status := websocket.StatusServiceRestart // the page reconnects
	if errors.Is(context.Cause(ctx), session.ErrGone) {
		status = websocket.StatusPolicyViolation // the page reloads
	}
	_ = socket.Close(status, "") // fails only if the client is gone
	return nil
}

func (s shop) sendPrices(socket *websocket.Conn) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	products, err := s.catalog.Get(ctx, catalogKey)
	if err != nil {
		return err
	}
	return wsjson.Write(ctx, socket, products)
}

// goHome redirects to the home page, unless err is set.
func goHome(c *gin.Context, err error) error {
	if err == nil {
		c.Redirect(http.StatusSeeOther, "/")
	}
	return err
}
