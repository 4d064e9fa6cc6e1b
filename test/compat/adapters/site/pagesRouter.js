export function Page({ text }) {
  return <p>{text ?? 'fallback'}</p>;
}

export function propsOf({ params: { id } }) {
  if (id === 'missing') return { notFound: true };
  if (id === 'moved') return { redirect: { destination: '/', permanent: false } };
  const props = { text: `data=0 render=${performance.timeOrigin + performance.now()}` };
  return { props, revalidate: id === 'timed' && 1 };
}
