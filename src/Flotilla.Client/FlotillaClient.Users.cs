using System.Text.Json;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>Users and their rights.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Returns all users with their rights: <c>GET /users</c>.</summary>
    public ValueTask<DocumentResult<UsersDocument>> UsersAsync(CancellationToken cancel = default) =>
        DocumentAsync("/users", UserDocumentsJson.Default.UsersDocument, cancel);

    /// <summary>Creates a user, or replaces the rights of one: <c>PUT /users/{name}</c>.</summary>
    /// <param name="name">The user's name.</param>
    /// <param name="rights">All rights that the user has from now on, as <see cref="RightsDocument"/> describes them.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<UserDocument>> SetUserAsync(
        string name, IReadOnlyList<string> rights, CancellationToken cancel = default) =>
        SetUserAsync(name, new RightsDocument(rights), cancel);

    /// <summary>The same, and also sets the user's Redis database.</summary>
    public ValueTask<DocumentResult<UserDocument>> SetUserAsync(
        string name, RightsDocument settings, CancellationToken cancel = default) => DocumentAsync(
        OfUser("PUT", name) with
        {
            Body = JsonSerializer.SerializeToUtf8Bytes(settings, UserDocumentsJson.Default.RightsDocument),
            ContentType = KvRequest.Json,
        },
        UserDocumentsJson.Default.UserDocument,
        cancel);

    /// <summary>
    /// Makes a new token for a user: <c>POST /users/{name}/token</c>. Earlier tokens stay valid. If an answer is lost, the outcome is
    /// <see cref="CallOutcome.Unknown"/>: the user may have one more token, which nobody knows.
    /// </summary>
    public ValueTask<DocumentResult<TokenDocument>> AddTokenAsync(string name, CancellationToken cancel = default) =>
        DocumentAsync(OfUser("POST", name, "/token"), UserDocumentsJson.Default.TokenDocument, cancel);

    /// <summary>Likewise for a token that ends by itself, after a second or more. Nodes before 1.5.0 make one that never ends.</summary>
    public ValueTask<DocumentResult<TokenDocument>> AddTokenAsync(string name, TimeSpan life, CancellationToken cancel = default) =>
        DocumentAsync(
            OfUser("POST", name, "/token") with
            {
                Body = JsonSerializer.SerializeToUtf8Bytes(
                    new TokenWishDocument(life.TotalSeconds), UserDocumentsJson.Default.TokenWishDocument),
                ContentType = KvRequest.Json,
            },
            UserDocumentsJson.Default.TokenDocument,
            cancel);

    /// <summary>Ends all tokens of a user: <c>DELETE /users/{name}/token</c>.</summary>
    public ValueTask<WriteResult> RevokeTokensAsync(string name, CancellationToken cancel = default) =>
        DoneAsync(OfUser("DELETE", name, "/token"), cancel);

    /// <summary>Likewise, with a choice.</summary>
    /// <param name="name">The user's name.</param>
    /// <param name="keepNewest">The newest token stays valid, to which programs were changed over.</param>
    /// <param name="certificates">Every certificate of the user that was made until now is refused, too.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<WriteResult> RevokeTokensAsync(
        string name, bool keepNewest, bool certificates, CancellationToken cancel = default) => DoneAsync(
        OfUser(
            "DELETE", name, "/token" + (keepNewest, certificates) switch
            {
                (false, false) => "",
                (true, false) => "?keepNewest=true",
                (false, true) => "?certificates=true",
                _ => "?keepNewest=true&certificates=true",
            }),
        cancel);

    /// <summary>
    /// Brings back users from a backup, with their rights and tokens: <c>PUT /users</c>. Users of the same names are replaced, and all
    /// others stay.
    /// </summary>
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

    /// <summary>Removes a user with all rights and tokens: <c>DELETE /users/{name}</c>.</summary>
    public ValueTask<WriteResult> RemoveUserAsync(string name, CancellationToken cancel = default) =>
        DoneAsync(OfUser("DELETE", name), cancel);

    // Not repeatable: a second attempt would make another token, end a newer one, or undo the change of another administrator.
    private static KvRequest OfUser(string method, string name, string what = "") =>
        new() { Method = method, Path = $"/users/{Uri.EscapeDataString(name)}{what}", IsAdministrative = true };

    private ValueTask<WriteResult> DoneAsync(KvRequest request, CancellationToken cancel) => _sender.SendAsync(
        request,
        static _ => new WriteResult(CallOutcome.Ok, null, null),
        static (outcome, error, version) => new WriteResult(outcome, version, error),
        cancel);
}
