/** Resolves to the number of times that the origin has been asked for `name`. */
export async function load(name) {
  const options = { cache: 'force-cache', next: { tags: [name] } };
  return (await fetch(`${process.env.ORIGIN}/${name}`, options)).text();
}
