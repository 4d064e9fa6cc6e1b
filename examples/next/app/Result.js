/** `render` differs for each rendering, and so shows whether the page came from the cache. */
export function Result({ data }) {
  return <p>{`data=${data} render=${performance.timeOrigin + performance.now()}`}</p>;
}
