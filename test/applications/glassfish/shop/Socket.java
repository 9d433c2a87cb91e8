package application;

import jakarta.websocket.OnMessage;
import jakarta.websocket.server.ServerEndpoint;

/** A WebSocket for users who have logged in. */
@ServerEndpoint("/members/socket")
public class Socket {
  @OnMessage
  public String echo(String message) {
    return message;
  }
}
