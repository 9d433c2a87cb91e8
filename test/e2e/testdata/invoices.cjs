// An Express site whose responses are personal, with the headers that such sites commonly send.
const express = require("express");

const app = express();
const userOf = (req) => /user=(\w+)/.exec(req.get("Cookie"))?.[1];

app.get("/invoice", (req, res) => (userOf(req) === "ann" ? res.sendFile(process.env.INVOICE) : res.sendStatus(403)));
app.get("/account", (req, res) => res.set("Cache-Control", "max-age=60").send(`page of ${userOf(req) ?? "a guest"}`));
app.get("/logo", (req, res) => res.sendFile(__filename, { maxAge: "1h", dotfiles: "allow" }));
app.listen(Number(process.env.PORT), "127.0.0.1");
