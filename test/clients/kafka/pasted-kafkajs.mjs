/** Runs the block that the benchmark prints for KafkaJS, as an application that has pasted it does. */
import kafkajs from 'kafkajs';

/** @returns the block's `producer`, and its function `send` */
export function pastedKafkajs(text, kafka, topic) {
  const body = `return (async () => { ${text}\nreturn { producer, send }; })()`;
  return new Function('kafka', 'topic', 'CompressionTypes', body)(kafka, topic, kafkajs.CompressionTypes);
}
