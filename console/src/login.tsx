// Asks for the token of a user.
import { useEffect, useRef, useState } from "preact/hooks";
import { logIn } from "./connection";

export function Login(props: { reason: string | null }) {
    const [problem, setProblem] = useState(props.reason);
    const field = useRef<HTMLInputElement>(null);
    useEffect(() => field.current?.focus(), []);
    if (!isSecureContext) {
        const safe = `https://${location.host}/`;
        return (
            <p class="notice">
                This page was loaded without TLS, so others could intercept your token. Open <a href={safe}>{safe}</a>.
            </p>
        );
    }

    const submit = (event: Event) => {
        event.preventDefault();
        const token = field.current!.value.trim();
        if (/^[!-~]+$/.test(token)) {
            logIn(token);
        } else {
            setProblem("A token has only ASCII letters, digits and punctuation, and no spaces. Copy the whole token.");
        }
    };
    return (
        <form class="login" onSubmit={submit}>
            {problem && (
                <p class="notice bad" role="alert">
                    {problem}
                </p>
            )}
            <label for="token">Token</label>
            <div class="tools">
                <input
                    id="token"
                    ref={field}
                    type="password"
                    autocomplete="off"
                    required
                    aria-describedby="token-help"
                />
                <button type="submit" class="primary">
                    Log in
                </button>
            </div>
            <p id="token-help" class="quiet">
                An administrator can create a token with <code>flotilla user token NAME</code>. The console forgets the
                token when you log out, reload the page or close it.
            </p>
        </form>
    );
}
