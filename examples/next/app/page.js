import Link from 'next/link';

export default function Home() {
  return ['/products/tea', '/prices/tea', '/live/a?source=cached&name=tea'].map((href) => (
    <p key={href}>
      <Link href={href}>{href}</Link>
    </p>
  ));
}
