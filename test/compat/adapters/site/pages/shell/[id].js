import { Page, propsOf } from '../../pagesRouter.js';

export const getStaticPaths = () => ({ paths: ['/shell/listed'], fallback: true });
export const getStaticProps = propsOf;
export default Page;
