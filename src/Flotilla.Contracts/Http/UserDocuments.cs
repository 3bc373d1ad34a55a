using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>The response to <c>GET /users</c>. <paramref name="Version"/> increases with every change to a user.</summary>
public sealed record UsersDocument(long Version, IReadOnlyList<UserDocument> Users);

/// <summary>
/// A user, with its permissions (see <see cref="RightsDocument"/>) and the number of its valid tokens. The tokens themselves cannot be
/// retrieved.
/// </summary>
public sealed record UserDocument(string Name, IReadOnlyList<string> Rights, int Tokens)
{
    /// <summary>
    /// Gets the expiry time of each valid token in order of creation, as ISO 8601 in UTC, with null for a token that never expires. The
    /// list itself is null if no token expires.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<string?>? Ends { get; init; }

    /// <summary>
    /// Gets the Redis database that this user's connections use as database 0; null for the default database of the port.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? RedisDatabase { get; init; }
}

/// <summary>
/// The body of <c>PUT /users/{name}</c>: the complete list of the user's permissions. A permission is <c>read PREFIX</c>, <c>write
/// PREFIX</c> (which includes reading), <c>channels PREFIX</c>, <c>no-channels</c>, <c>backup</c>, <c>operate</c> or <c>admin</c>. Without
/// a prefix, a permission applies to all keys or pub/sub channels.
/// </summary>
public sealed record RightsDocument(IReadOnlyList<string> Rights)
{
    /// <summary>
    /// Gets the Redis database that the user's new connections use as database 0. The value <c>0</c> selects the default database of the
    /// port, and null leaves the setting unchanged.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? RedisDatabase { get; init; }
}

/// <summary>The optional body of <c>POST /users/{name}/token</c>.</summary>
/// <param name="TtlSeconds">The number of seconds after which the token expires; null for a token that never expires.</param>
[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Disallow)]
public sealed record TokenWishDocument(double? TtlSeconds);

/// <summary>The response to <c>POST /users/{name}/token</c>: a new token, which must be kept secret.</summary>
public sealed record TokenDocument(string Token)
{
    /// <summary>Gets the expiry time of the token as ISO 8601 in UTC; null if the token never expires.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Ends { get; init; }

    /// <summary>Returns only the name of the type, so that the token never appears in logs or exceptions.</summary>
    public override string ToString() => nameof(TokenDocument);
}

/// <summary>Users with their permissions and tokens, as stored in a backup and restored by <c>PUT /users</c>.</summary>
/// <param name="Users">The users.</param>
/// <param name="Revoked">Maps a certificate name, such as <c>node:n3</c>, to a time in milliseconds since the Unix epoch. Certificates
/// issued for that name up to that time are revoked.</param>
public sealed record StoredUsersDocument(IReadOnlyList<StoredUserDocument>? Users, IReadOnlyDictionary<string, long>? Revoked);

/// <summary>A user, as stored in a backup.</summary>
/// <param name="Name">The name of the user.</param>
/// <param name="Rights">The permissions of the user, in the syntax of <see cref="RightsDocument"/>.</param>
/// <param name="Tokens">For each token, its SHA-256 in base64, or <c>HASH MADE ENDS</c>: that hash, the creation time and the expiry time.
/// Times are in seconds since the Unix epoch, and 0 means never.</param>
public sealed record StoredUserDocument(string Name, IReadOnlyList<string> Rights, IReadOnlyList<string>? Tokens)
{
    /// <summary>
    /// Gets the Redis database that this user's connections use as database 0; null for the default database of the port.
    /// </summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? RedisDatabase { get; init; }
}

/// <summary>The source-generated JSON context for the user documents. Property names are camelCase.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(UsersDocument))]
[JsonSerializable(typeof(UserDocument))]
[JsonSerializable(typeof(RightsDocument))]
[JsonSerializable(typeof(TokenDocument))]
[JsonSerializable(typeof(TokenWishDocument))]
[JsonSerializable(typeof(StoredUsersDocument))]
public sealed partial class UserDocumentsJson : JsonSerializerContext;
