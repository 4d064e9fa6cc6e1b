import { Page, propsOf } from '../../pagesRouter.js';

export const getStaticPaths = () => ({ paths: ['/fixed/listed'], fallback: false });
export const getStaticProps = propsOf;
export default Page;
