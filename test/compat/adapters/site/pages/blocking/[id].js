import { Page, propsOf } from '../../pagesRouter.js';

export const getStaticPaths = () => ({ paths: ['/blocking/listed'], fallback: 'blocking' });
export const getStaticProps = propsOf;
export default Page;
