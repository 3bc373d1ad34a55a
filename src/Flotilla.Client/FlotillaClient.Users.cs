using System.Text.Json;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>Users and their permissions.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Gets all users and their permissions (<c>GET /users</c>).</summary>
    public ValueTask<DocumentResult<UsersDocument>> UsersAsync(CancellationToken cancel = default) =>
        DocumentAsync("/users", UserDocumentsJson.Default.UsersDocument, cancel);

    /// <summary>Creates a user, or replaces the permissions of an existing user (<c>PUT /users/{name}</c>).</summary>
    /// <param name="name">The user's name.</param>
    /// <param name="rights">All permissions of the user, such as <c>read shop/</c>. <see cref="RightsDocument"/> lists the syntax.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<UserDocument>> SetUserAsync(
        string name, IReadOnlyList<string> rights, CancellationToken cancel = default) =>
        SetUserAsync(name, new RightsDocument(rights), cancel);

    /// <summary>Creates or updates a user with the specified permissions and Redis database (<c>PUT /users/{name}</c>).</summary>
    public ValueTask<DocumentResult<UserDocument>> SetUserAsync(
        string name, RightsDocument settings, CancellationToken cancel = default) => DocumentAsync(
        UserRequest("PUT", name) with
        {
            Body = JsonSerializer.SerializeToUtf8Bytes(settings, UserDocumentsJson.Default.RightsDocument),
            ContentType = KvRequest.Json,
        },
        UserDocumentsJson.Default.UserDocument,
        cancel);

    /// <summary>Creates a token that does not expire (<c>POST /users/{name}/token</c>). The user's existing tokens stay valid. If the
    /// response is lost, the outcome is <see cref="CallOutcome.Unknown"/>, and the user may have an additional token that nobody
    /// knows.</summary>
    public ValueTask<DocumentResult<TokenDocument>> AddTokenAsync(string name, CancellationToken cancel = default) =>
        DocumentAsync(UserRequest("POST", name, "/token"), UserDocumentsJson.Default.TokenDocument, cancel);

    /// <summary>Creates a token that expires after <c>life</c>, which must be at least one second (<c>POST /users/{name}/token</c>). The
    /// user's existing tokens stay valid.</summary>
    public ValueTask<DocumentResult<TokenDocument>> AddTokenAsync(string name, TimeSpan life, CancellationToken cancel = default) =>
        DocumentAsync(
            UserRequest("POST", name, "/token") with
            {
                Body = JsonSerializer.SerializeToUtf8Bytes(
                    new TokenWishDocument(life.TotalSeconds), UserDocumentsJson.Default.TokenWishDocument),
                ContentType = KvRequest.Json,
            },
            UserDocumentsJson.Default.TokenDocument,
            cancel);

    /// <summary>Revokes all tokens of a user (<c>DELETE /users/{name}/token</c>).</summary>
    public ValueTask<WriteResult> RevokeTokensAsync(string name, CancellationToken cancel = default) =>
        DoneAsync(UserRequest("DELETE", name, "/token"), cancel);

    /// <summary>Revokes the tokens of a user, and optionally the user's certificates (<c>DELETE /users/{name}/token</c>).</summary>
    /// <param name="name">The user's name.</param>
    /// <param name="keepNewest">True to keep the newest token valid, for example at the end of a token rotation.</param>
    /// <param name="certificates">True to also revoke all certificates that have been issued for the user so far.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<WriteResult> RevokeTokensAsync(
        string name, bool keepNewest, bool certificates, CancellationToken cancel = default) => DoneAsync(
        UserRequest(
            "DELETE", name, "/token" + (keepNewest, certificates) switch
            {
                (false, false) => "",
                (true, false) => "?keepNewest=true",
                (false, true) => "?certificates=true",
                _ => "?keepNewest=true&certificates=true",
            }),
        cancel);

    /// <summary>Restores users from a backup, with their permissions and tokens (<c>PUT /users</c>). Existing users with the same names are
    /// replaced, and all other users are kept.</summary>
    public ValueTask<WriteResult> RestoreUsersAsync(StoredUsersDocument users, CancellationToken cancel = default) => DoneAsync(
        new KvRequest
        {
            Method = "PUT",
            Path = "/users",
            IsAdministrative = true,
            IsRepeatable = true,
            Body = JsonSerializer.SerializeToUtf8Bytes(users, UserDocumentsJson.Default.StoredUsersDocument),
            ContentType = KvRequest.Json,
        },
        cancel);

    /// <summary>Deletes a user, including all permissions and tokens (<c>DELETE /users/{name}</c>).</summary>
    public ValueTask<WriteResult> RemoveUserAsync(string name, CancellationToken cancel = default) =>
        DoneAsync(UserRequest("DELETE", name), cancel);

    // Not repeatable: a second attempt would make another token, end a newer one, or undo the change of another administrator.
    private static KvRequest UserRequest(string method, string name, string pathSuffix = "") =>
        new() { Method = method, Path = $"/users/{Uri.EscapeDataString(name)}{pathSuffix}", IsAdministrative = true };

    private ValueTask<WriteResult> DoneAsync(KvRequest request, CancellationToken cancel) => _sender.SendAsync(
        request,
        static _ => new WriteResult(CallOutcome.Ok, null, null),
        static (outcome, error, version) => new WriteResult(outcome, version, error),
        cancel);
}
