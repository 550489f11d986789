/** Both of RocketMQ's protocols on one port. A connection's first byte tells which one it speaks. */
import type { BrokerConnection, FrameHandler } from '../../listener/connection.js';
import type { RequestBudget } from '../../listener/request-budget.js';
import { Http2Connection, isGrpc } from './grpc/http2.js';
import type { Service } from './grpc/service.js';

export class DualConnection implements FrameHandler {
  readonly #transport: BrokerConnection;
  readonly #grpc: () => Service;
  #handler: FrameHandler;
  #isDecided = false;

  /** @param remoting the classic protocol's handler. It pauses reading until the broker is open, so `grpc` is not called before that. */
  constructor(transport: BrokerConnection, remoting: FrameHandler, grpc: () => Service) {
    this.#transport = transport;
    this.#handler = remoting;
    this.#grpc = grpc;
  }

  frameBytes(head: Buffer): number {
    if (!this.#isDecided) {
      this.#isDecided = true;
      if (isGrpc(head[0]!)) this.#handler = new Http2Connection(this.#grpc(), this.#transport, head[0]!);
    }
    return this.#handler.frameBytes(head);
  }

  onFrame(frame: Buffer, budget: RequestBudget): unknown {
    return this.#handler.onFrame(frame, budget);
  }

  onClose(): void {
    this.#handler.onClose();
  }
}
