using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>Answer to <c>GET /users</c>. <paramref name="Version"/> grows with each change of a user.</summary>
public sealed record UsersDocument(long Version, IReadOnlyList<UserDocument> Users);

/// <summary>
/// A user: its rights as in <see cref="RightsDocument"/>, and how many tokens are valid for it. The tokens themselves are never
/// shown again.
/// </summary>
public sealed record UserDocument(string Name, IReadOnlyList<string> Rights, int Tokens)
{
    /// <summary>When each valid token ends by itself, as ISO 8601 in UTC, in the order of their making; null for one that never does.
    /// Absent if none does.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<string?>? Ends { get; init; }

    /// <summary>Database 0 of the user's Redis connections; absent for that of the port.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? RedisDatabase { get; init; }
}

/// <summary>
/// Body of <c>PUT /users/{name}</c>: all rights that the user has from now on. A right is <c>read PREFIX</c>, <c>write PREFIX</c>
/// (which includes reading), <c>channels PREFIX</c>, <c>no-channels</c>, <c>backup</c>, <c>operate</c> or <c>admin</c>. Without a prefix
/// it is for all keys or channels.
/// </summary>
public sealed record RightsDocument(IReadOnlyList<string> Rights)
{
    /// <summary>Database 0 of the user's new Redis connections; <c>0</c> for that of the port. If absent, it stays as it is.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? RedisDatabase { get; init; }
}

/// <summary>Body of <c>POST /users/{name}/token</c>; it may be missing.</summary>
/// <param name="TtlSeconds">After this time the token ends by itself; null for never.</param>
[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Disallow)]
public sealed record TokenWishDocument(double? TtlSeconds);

/// <summary>Answer to <c>POST /users/{name}/token</c>: a new token. It is a secret.</summary>
public sealed record TokenDocument(string Token)
{
    /// <summary>When it ends by itself, as ISO 8601 in UTC; absent for never.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Ends { get; init; }

    /// <summary>Leaves out the token, so that no log and no exception shows it.</summary>
    public override string ToString() => nameof(TokenDocument);
}

/// <summary>Body of <c>PUT /users</c>, and a page of users in a backup: users come back with their rights and tokens.</summary>
/// <param name="Users">The users.</param>
/// <param name="Revoked">
/// For a certificate's name, such as <c>node:n3</c>: those made up to this moment are refused, in milliseconds since the Unix epoch.
/// </param>
public sealed record StoredUsersDocument(IReadOnlyList<StoredUserDocument>? Users, IReadOnlyDictionary<string, long>? Revoked);

/// <summary>A user as a backup has it.</summary>
/// <param name="Name">The name.</param>
/// <param name="Rights">The rights, as in <see cref="RightsDocument"/>.</param>
/// <param name="Tokens">The SHA-256 of each token in base64, or <c>HASH MADE ENDS</c> in seconds since the Unix epoch, 0 for never.</param>
public sealed record StoredUserDocument(string Name, IReadOnlyList<string> Rights, IReadOnlyList<string>? Tokens)
{
    /// <summary>As in <see cref="UserDocument"/>.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? RedisDatabase { get; init; }
}

/// <summary>Source-generated JSON for the documents of users: camelCase.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(UsersDocument))]
[JsonSerializable(typeof(UserDocument))]
[JsonSerializable(typeof(RightsDocument))]
[JsonSerializable(typeof(TokenDocument))]
[JsonSerializable(typeof(TokenWishDocument))]
[JsonSerializable(typeof(StoredUsersDocument))]
public sealed partial class UserDocumentsJson : JsonSerializerContext;
