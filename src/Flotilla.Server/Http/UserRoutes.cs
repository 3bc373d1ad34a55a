using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Shards;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http;

/// <summary>
/// Routes for users, their permissions and their tokens (docs/operate/security.md).
/// <para>The methods that make a change return a pair: the outcome of the change, or else the problem with an invalid request.</para>
/// </summary>
internal sealed class UserRoutes(RouteServices services)
{
    private const string Root = "/users/";
    private const string TokenSuffix = "/token";
    private const int MaxBytes = 64 << 10;
    private const int MaxRestoredBytes = 256 << 10;
    private const double MaxTtlSeconds = 36_500 * 86_400.0;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    private readonly UserChanges _users = services.Served.Cluster.Users;

    /// <summary><c>/users</c> lists all users, or restores them from a backup.</summary>
    public Task AllUsers(HttpExchange exchange, RequestTarget _)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        if (exchange.Verb == Verbs.Put)
        {
            exchange.AuditSubject = ""; // Not null, so that the attempt is audited even if its body is invalid.
            return SendAsync(exchange, RestoreAsync(exchange));
        }

        var (version, all) = _users.All;
        return exchange.Send(200, new UsersDocument((long)version, [.. all.Select(Document)]), UserDocumentsJson.Default.UsersDocument);
    }

    /// <summary><c>/users/{name}</c> sets the permissions of a user, or removes the user.</summary>
    public Task OneUser(HttpExchange exchange, RequestTarget target) => ChangeUser(
        exchange,
        target.Path[Root.Length..],
        name => exchange.Verb == Verbs.Put ? SetAsync(exchange, name) : WithoutProblem(_users.RemoveAsync(name, Timeout)));

    /// <summary><c>/users/{name}/token</c> creates a token, or revokes tokens.</summary>
    public Task Tokens(HttpExchange exchange, RequestTarget target)
    {
        var query = target.Query.ToString();
        return ChangeUser(
            exchange,
            target.Path[Root.Length..^TokenSuffix.Length],
            name => exchange.Verb == Verbs.Post ? AddTokenAsync(exchange, name) : RevokeAsync(exchange, name, query));
    }

    private UserDocument Document(AccessUser user)
    {
        StoredToken[] validTokens = [.. _users.ValidTokens(user)];
        var someTokenExpires = Array.Exists(validTokens, static token => token.Ends is not null);
        return new UserDocument(user.Name, [.. user.Permissions.Select(static permission => permission.ToString())], validTokens.Length)
        {
            Ends = someTokenExpires ? [.. validTokens.Select(static token => FormatTime(token.Ends))] : null,
            RedisDatabase = user.RedisDatabase?.Name,
        };
    }

    private static string? FormatTime(DateTimeOffset? time) =>
        time?.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss'Z'", CultureInfo.InvariantCulture);

    private Task ChangeUser(
        HttpExchange exchange, ReadOnlySpan<char> rawName, Func<string, Task<(UserChange? Change, string? Problem)>> change)
    {
        var name = Uri.UnescapeDataString(rawName);
        exchange.ResponseHeaders.CacheControl = "no-store";
        exchange.AuditSubject = name;
        if (Genesis.IsNodeId(name)) // User names follow the same rules as node names.
        {
            return SendAsync(exchange, change(name));
        }

        return exchange.Fail(
            Problems.BadRequest, $"'{name}' is not a valid user name: use 1 to 64 visible ASCII characters other than , = / and quotes.");
    }

    private async Task SendAsync(HttpExchange exchange, Task<(UserChange? Change, string? Problem)> changing)
    {
        var (change, problem) = await changing;
        await (change is null ? exchange.Fail(Problems.BadRequest, problem) : Reply(exchange, change));
    }

    private Task Reply(HttpExchange exchange, UserChange change)
    {
        if (change.Answer.Code != ChangeCode.Done)
        {
            return exchange.Fail(Problems.Of(change.Answer.Code), change.Answer.Detail);
        }

        if (change.Token is { } token)
        {
            var document = new TokenDocument(token) { Ends = FormatTime(change.User!.Tokens[^1].Ends) };
            return exchange.Send(200, document, UserDocumentsJson.Default.TokenDocument);
        }

        return change.User is { } user
            ? exchange.Send(200, Document(user), UserDocumentsJson.Default.UserDocument)
            : exchange.SendNothing(204);
    }

    private static async Task<(UserChange? Change, string? Problem)> WithoutProblem(Task<UserChange> change) => (await change, null);

    private async Task<(UserChange? Change, string? Problem)> SetAsync(HttpExchange exchange, string name)
    {
        var (document, problem) = await ReadAsync(
            exchange, UserDocumentsJson.Default.RightsDocument,
            "The body must be {\"rights\": [\"read PREFIX\", \"write PREFIX\", \"operate\", \"admin\"]}.");
        if (document is null || PermissionsOf(document.Rights, out problem) is not { } permissions)
        {
            return (null, problem);
        }

        var database = document.RedisDatabase;
        if (ProblemOfDatabase(database) is { } badName)
        {
            return (null, badName);
        }

        exchange.AuditSubject = $"{name}: {string.Join(", ", permissions)}" + (database is null ? "" : $"; Redis database {database}");
        return (await _users.SetAsync(name, permissions, Timeout, database), null);
    }

    private async Task<(UserChange? Change, string? Problem)> AddTokenAsync(HttpExchange exchange, string name)
    {
        const string Usage = "The body may be missing, or {\"ttlSeconds\": NUMBER}, 1 or more: the token expires after that time.";
        var (request, problem) = await ReadAsync(
            exchange, UserDocumentsJson.Default.TokenWishDocument, Usage, ifEmpty: new TokenWishDocument(null));
        if (request is null || request.TtlSeconds is < 1 or > MaxTtlSeconds or double.NaN)
        {
            return (null, problem ?? Usage);
        }

        TimeSpan? lifetime = request.TtlSeconds is { } seconds ? TimeSpan.FromSeconds(seconds) : null;
        return (await _users.AddTokenAsync(name, lifetime, Timeout), null);
    }

    private async Task<(UserChange? Change, string? Problem)> RevokeAsync(HttpExchange exchange, string name, string query)
    {
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        var keepNewest = fields["keepNewest"];
        var certificates = fields["certificates"];
        if (problem is not null || keepNewest is not (null or "true" or "false") || certificates is not (null or "true" or "false"))
        {
            return (null, problem ?? "\"keepNewest\" and \"certificates\" are true or false.");
        }

        if (certificates != "true")
        {
            return (await _users.RevokeAsync(name, keepNewest == "true", Timeout), null);
        }

        exchange.AuditSubject = $"{name} and certificates";
        return (await _users.RevokeWithCertificatesAsync(name, keepNewest == "true", Timeout), null);
    }

    private async Task<(UserChange? Change, string? Problem)> RestoreAsync(HttpExchange exchange)
    {
        const string Usage = "The body must be {\"users\": [{\"name\": …, \"rights\": […], \"tokens\": […]}]}, as in a backup.";
        var (backup, problem) = await ReadAsync(
            exchange, UserDocumentsJson.Default.StoredUsersDocument, Usage, maxBytes: MaxRestoredBytes);
        if (backup is null)
        {
            return (null, problem);
        }

        foreach (var user in backup.Users ?? [])
        {
            if (user is not { Name: { } name } || !Genesis.IsNodeId(name) || PermissionsOf(user.Rights, out problem) is null)
            {
                return (null, problem ?? Usage);
            }

            if (ProblemOfDatabase(user.RedisDatabase) is { } badName)
            {
                return (null, badName);
            }
        }

        exchange.AuditSubject = $"restored {string.Join(", ", (backup.Users ?? []).Select(static user => user.Name))}";
        return (new UserChange(await _users.RestoreAsync(backup, Timeout), null), null);
    }

    private static string? ProblemOfDatabase(string? name) => name is null or "0" || RedisDatabase.Named(name) is not null
        ? null
        : $"\"redisDatabase\" must be a name of {RedisDatabase.NameRule}. \"0\" removes it.";

    private static List<Permission>? PermissionsOf(IReadOnlyList<string?>? texts, out string? problem)
    {
        problem = texts is null ? "\"rights\" must be a list." : null;
        var permissions = new List<Permission>();
        foreach (var text in texts ?? [])
        {
            if (Permission.Parse(text ?? "", out var wrong) is not { } permission)
            {
                problem = $"Invalid permission: {wrong}.";
                return null;
            }

            permissions.Add(permission);
        }

        return problem is null ? permissions : null;
    }

    private static Task<(T? Document, string? Problem)> ReadAsync<T>(
        HttpExchange exchange, JsonTypeInfo<T> type, string usage, T? ifEmpty = null, int maxBytes = MaxBytes)
        where T : class => ShortBody.ReadAsync(
            exchange,
            body =>
            {
                try
                {
                    var reader = new Utf8JsonReader(body);
                    var document = body.IsEmpty ? ifEmpty : JsonSerializer.Deserialize(ref reader, type);
                    return (document, document is null ? usage : null);
                }
                catch (JsonException)
                {
                    return (null, usage);
                }
            },
            maxBytes);
}
