/** Executes the calls of one Thrift connection, and keeps its login. */

import { messageOf } from '../../base/errors.js';
import { InlineBudget, isFromBudget, NEEDS_TURN, runCostly } from '../../pipeline/budgetedTask.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { Refusal } from '../../security/accessControl.js';
import type { Principal } from '../../security/principal.js';
import type { OperationSession } from '../operations/operationSession.js';
import type { Failure } from '../operations/operations.js';
import { scanPage } from '../ports/adminRequests.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import type { ProtocolHost } from '../ports/protocolServer.js';
import { type Call, opcodeOf, readCall } from './calls.js';
import { APPLICATION_ERROR } from './library.js';
import type { MessageReader } from './messageReader.js';
import { applicationErrorReply, errorReply, keyReply, scanReply, voidReply } from './replies.js';

/** Enough for the longest token. */
export const MAX_UNAUTHENTICATED_FRAME_BYTES = 16 * 1024;

/** A call whose header has been read. */
export interface Request {
  readonly reader: MessageReader;
  readonly isOversized: boolean;
  /** Takes the frame of the reply, once. With `isLast`, the connection is closed after it. */
  readonly reply: (frame: Buffer, isLast?: boolean) => void;
}

type Login = Principal | Refusal;

const OVERSIZED = new StatusError(STATUS.TOO_LARGE, 'the frame exceeds the size limit');
const failureOf = (error: unknown): Failure =>
  error instanceof StatusError ? error : { status: STATUS.INTERNAL };

export class CallHandler {
  readonly #host: ProtocolHost;
  readonly #connection: ClientConnection;
  readonly #session: OperationSession;
  /** The token of the latest login, or its refusal, which must not fall back to another user. */
  #credential: string | Refusal = '';
  #isAuthenticated = false;

  constructor(host: ProtocolHost, connection: ClientConnection, session: OperationSession) {
    this.#host = host;
    this.#connection = connection;
    this.#session = session;
  }

  /** Whether a frame may exceed `MAX_UNAUTHENTICATED_FRAME_BYTES`. */
  allowsLargeFrames(): boolean {
    // A client that needs no login may begin with a large frame.
    if (this.#isAuthenticated || this.#credential !== '') return this.#isAuthenticated;
    const login = this.#connection.login('');
    return !(login instanceof Promise || login instanceof Refusal);
  }

  /** Returns a promise while it waits for a login or a turn; the next call must wait too. */
  handle(request: Request): Promise<void> | void {
    if (this.#host.isDraining) return this.#fail(request, { status: STATUS.SHUTTING_DOWN });
    if (request.reader.header.name === 'login') return this.#decodeAndRun(request);
    const credential = this.#credential;
    const login = credential instanceof Refusal ? credential : this.#connection.login(credential);
    if (login instanceof Promise) return login.then((result) => this.#runAs(result, request));
    return this.#runAs(login, request);
  }

  #runAs(login: Login, request: Request): Promise<void> | void {
    this.#isAuthenticated = !(login instanceof Refusal);
    if (login instanceof Refusal) return this.#fail(request, { status: STATUS[login.status] });
    this.#session.principal = login;
    const result = new InlineBudget().attempt(() => this.#decodeAndRun(request));
    return result === NEEDS_TURN ? this.#runInTurn(request) : result;
  }

  async #runInTurn(request: Request): Promise<void> {
    const session = this.#session;
    const reader = request.reader.restarted();
    const { pipeline } = this.#host;
    const action = reader.header.name;
    const context = { pipeline, principal: session.principal, source: session, action };
    try {
      await runCostly(context, () => this.#decodeAndRun({ ...request, reader }));
    } catch (error) {
      this.#fail(request, failureOf(error));
    }
  }

  #decodeAndRun(request: Request): Promise<void> | void {
    const call = this.#decode(request);
    const { header } = request.reader;
    if (call?.type === 'keys') {
      this.#session.execute(call.operations, call, (results) =>
        request.reply(keyReply(header, call, results)),
      );
    } else if (call?.type === 'scan') {
      const client = { protocol: 'thrift', label: this.#connection.label } as const;
      scanPage(this.#host, client, this.#session.principal, call.request).then(
        (page) => request.reply(scanReply(header, page)),
        (error) => request.reply(errorReply(header, failureOf(error))),
      );
    }
    return call?.type === 'login' ? this.#login(call.token, request) : undefined;
  }

  /** Undefined if the call cannot run, and has been given its reply. */
  #decode(request: Request): Call | undefined {
    const { reader, isOversized } = request;
    try {
      if (isOversized) throw OVERSIZED;
      const call = readCall(reader);
      if (call !== undefined) return call;
      const type = APPLICATION_ERROR.UNKNOWN_METHOD;
      this.#count(request, STATUS.UNSUPPORTED);
      request.reply(applicationErrorReply(reader.header, type, 'unknown method'));
    } catch (error) {
      if (isFromBudget(error)) throw error;
      if (error instanceof StatusError) this.#fail(request, error);
      else this.#failMalformed(request, error);
    }
    return undefined;
  }

  async #login(token: string, request: Request): Promise<void> {
    const login = await this.#connection.login(token);
    this.#isAuthenticated = !(login instanceof Refusal);
    this.#credential = login instanceof Refusal ? login : token;
    if (login instanceof Refusal) this.#fail(request, { status: STATUS[login.status] });
    else {
      this.#count(request, STATUS.OK);
      request.reply(voidReply(request.reader.header));
    }
  }

  #failMalformed(request: Request, error: unknown): void {
    // The library's error for a message that ends too early has no text.
    const message = `malformed message: ${messageOf(error) || 'it ends too early'}`;
    const type = APPLICATION_ERROR.PROTOCOL_ERROR;
    this.#count(request, STATUS.BAD_REQUEST);
    request.reply(applicationErrorReply(request.reader.header, type, message), true);
  }

  #fail(request: Request, failure: Failure): void {
    this.#count(request, failure.status);
    request.reply(errorReply(request.reader.header, failure));
  }

  /** Counts a login, or a call that fails before it runs. */
  #count({ reader: { header } }: Request, status: number): void {
    const { pipeline } = this.#host;
    if (header.name === 'login') pipeline.recordLogin('thrift', status);
    else pipeline.recordFailure('thrift', { opcode: opcodeOf(header.name) }, status);
  }
}
