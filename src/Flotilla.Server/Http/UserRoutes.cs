using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http;

/// <summary>Routes for users, their permissions and their tokens (docs/operate/security.md).</summary>
/// <param name="users">Carries out the changes; null if this process can't.</param>
/// <param name="gateway">Knows the format level.</param>
internal sealed class UserRoutes(UserChanges? users, IGateway gateway)
{
    private const string Root = "/users/";
    private const string TokenEnd = "/token";
    private const int MostBytes = 64 << 10;
    private const int MostRestoredBytes = 256 << 10;
    private const double MostTtlSeconds = 36_500 * 86_400.0;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        if (exchange is { Route: Route.Users, Verb: not Verbs.Put })
        {
            var (version, all) = users!.All;
            return exchange.Send(
                200, new UsersDocument((long)version, [.. all.Select(Document)]), UserDocumentsJson.Default.UsersDocument);
        }

        var name = exchange.Route == Route.Users ? "" : target.Path[Root.Length..];
        name = exchange.Route == Route.UserToken ? name[..^TokenEnd.Length] : name;
        return AnswerAsync(exchange, Uri.UnescapeDataString(name), target.Query.ToString());
    }

    private UserDocument Document(AccessUser user)
    {
        StoredToken[] valid = [.. users!.ValidTokens(user)];
        return new UserDocument(user.Name, [.. user.Permissions.Select(static permission => permission.ToString())], valid.Length)
        {
            Ends = Array.Exists(valid, static token => token.Ends is not null) ? [.. valid.Select(static token => Time(token.Ends))] : null,
            RedisDatabase = user.RedisDatabase?.Name,
        };
    }

    private static string? Time(DateTimeOffset? time) =>
        time?.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss'Z'", CultureInfo.InvariantCulture);

    private async Task AnswerAsync(HttpExchange exchange, string name, string query)
    {
        exchange.Act = name;
        if (exchange.Route != Route.Users && !Genesis.IsNodeId(name))
        {
            await exchange.Fail(
                Problems.BadRequest,
                $"'{name}' is not a valid user name: use 1 to 64 visible ASCII characters other than , = / and quotes.");
            return;
        }

        var (change, problem) = await ((exchange.Route, exchange.Verb) switch
        {
            (Route.Users, _) => RestoreAsync(exchange),
            (Route.User, Verbs.Put) => SetAsync(exchange, name),
            (Route.User, _) => Made(users!.RemoveAsync(name, Timeout)),
            (_, Verbs.Post) => AddTokenAsync(exchange, name),
            _ => RevokeAsync(exchange, name, query),
        });
        await (change is null ? exchange.Fail(Problems.BadRequest, problem)
            : change.Answer.Code != ChangeCode.Done ? exchange.Fail(Problems.Of(change.Answer.Code), change.Answer.Detail)
            : change.Token is { } token
                ? exchange.Send(
                    200, new TokenDocument(token) { Ends = Time(change.User!.Tokens[^1].Ends) },
                    UserDocumentsJson.Default.TokenDocument)
            : change.User is { } user
                ? exchange.Send(200, Document(user), UserDocumentsJson.Default.UserDocument)
            : exchange.SendNothing(204));
    }

    private static async Task<(UserChange? Change, string? Problem)> Made(Task<UserChange> change) => (await change, null);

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
        if ((LevelRefusal(permissions) ?? DatabaseRefusal(database)) is { } refusal)
        {
            return refusal;
        }

        exchange.Act = $"{name}: {string.Join(", ", permissions)}" + (database is null ? "" : $"; Redis database {database}");
        return (await users!.SetAsync(name, permissions, Timeout, database), null);
    }

    // One shard at the required format level is enough: from then on, no process of an earlier release can connect.
    private (UserChange? Change, string? Problem)? LevelRefusal(List<Permission> permissions) =>
        permissions.Find(static permission => permission.NeedsUpgrade) is { } unknown
            && gateway.Status.Shards.All(static shard => shard.Level < FormatLevel.LimitedUsers)
            ? (new UserChange(UserChanges.NeedsUpgrade($"the permission {unknown}"), null), null)
            : null;

    private (UserChange? Change, string? Problem)? DatabaseRefusal(string? name) => name is null or "0" ? null
        : RedisDatabase.Named(name) is null ? (null, $"\"redisDatabase\" must be a name of {RedisDatabase.NameRule}. \"0\" removes it.")
        : gateway.Status.HasRedisDatabases ? null
        : (new UserChange(UserChanges.NeedsUpgrade("Redis databases"), null), null);

    private async Task<(UserChange? Change, string? Problem)> AddTokenAsync(HttpExchange exchange, string name)
    {
        const string Needed = "The body may be missing, or {\"ttlSeconds\": NUMBER}, 1 or more: the token expires after that time.";
        var (wish, problem) = await ReadAsync(exchange, UserDocumentsJson.Default.TokenWishDocument, Needed, new TokenWishDocument(null));
        if (wish is null || wish.TtlSeconds is < 1 or > MostTtlSeconds or double.NaN)
        {
            return (null, problem ?? Needed);
        }

        TimeSpan? life = wish.TtlSeconds is { } seconds ? TimeSpan.FromSeconds(seconds) : null;
        return (await users!.AddTokenAsync(name, life, Timeout), null);
    }

    private async Task<(UserChange? Change, string? Problem)> RevokeAsync(HttpExchange exchange, string name, string query)
    {
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        var (newest, certificates) = (fields["keepNewest"], fields["certificates"]);
        if (problem is not null || newest is not (null or "true" or "false") || certificates is not (null or "true" or "false"))
        {
            return (null, problem ?? "\"keepNewest\" and \"certificates\" are true or false.");
        }

        if (certificates != "true")
        {
            return (await users!.RevokeAsync(name, newest == "true", Timeout), null);
        }

        exchange.Act = $"{name} and certificates";
        return (await users!.RevokeWithCertificatesAsync(name, newest == "true", Timeout), null);
    }

    private async Task<(UserChange? Change, string? Problem)> RestoreAsync(HttpExchange exchange)
    {
        const string Needed = "The body must be {\"users\": [{\"name\": …, \"rights\": […], \"tokens\": […]}]}, as in a backup.";
        var (backup, problem) = await ReadAsync(
            exchange, UserDocumentsJson.Default.StoredUsersDocument, Needed, maxBytes: MostRestoredBytes);
        if (backup is null)
        {
            return (null, problem);
        }

        foreach (var user in backup.Users ?? [])
        {
            if (user is not { Name: { } name } || !Genesis.IsNodeId(name) || PermissionsOf(user.Rights, out problem) is not { } permissions)
            {
                return (null, problem ?? Needed);
            }

            if ((LevelRefusal(permissions) ?? DatabaseRefusal(user.RedisDatabase)) is { } refusal)
            {
                return refusal;
            }
        }

        exchange.Act = $"restored {string.Join(", ", (backup.Users ?? []).Select(static user => user.Name))}";
        return (new UserChange(await users!.RestoreAsync(backup, Timeout), null), null);
    }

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
        HttpExchange exchange, JsonTypeInfo<T> type, string needed, T? otherwise = null, int maxBytes = MostBytes)
        where T : class => ShortBody.ReadAsync(
            exchange,
            body =>
            {
                try
                {
                    var reader = new Utf8JsonReader(body);
                    var document = body.IsEmpty ? otherwise : JsonSerializer.Deserialize(ref reader, type);
                    return (document, document is null ? needed : null);
                }
                catch (JsonException)
                {
                    return (null, needed);
                }
            },
            maxBytes);
}
