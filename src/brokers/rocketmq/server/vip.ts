/** The VIP port, two below a broker's own. It serves the same requests. Clients before 4.5 use it by default. */
import { type Address, type Node, VarveError } from '../../../main.js';
import type { Protocol } from '../../../listener/connection.js';
import { BrokerListener, type ListenerOptions } from '../../../listener/listener.js';
import type { RunningListener } from '../../../listener/start-listener.js';

const VIP_DISTANCE = 2;

/** Adds the VIP port to a listener, which is closed if that fails. @throws VarveError INVALID_CONFIG */
export async function withVipPort(
  node: Node,
  listener: RunningListener,
  protocol: Protocol,
  options: ListenerOptions,
): Promise<RunningListener> {
  const below = ({ host, port }: Address): Address => {
    if (port > VIP_DISTANCE) return { host, port: port - VIP_DISTANCE };
    throw new VarveError('INVALID_CONFIG', `rocketmq listener: port ${port} is too low to have a VIP port`);
  };
  try {
    const listen = below({ host: options.listen?.host ?? '127.0.0.1', port: listener.port });
    const advertise = below(listener.address);
    const vip = await BrokerListener.open(
      node,
      { ...protocol, name: `${protocol.name}-vip` },
      { ...options, listen, advertise, listeners: [] },
    );
    return { ...listener, close: () => vip.close().then(listener.close) };
  } catch (error) {
    await listener.close();
    throw error;
  }
}
