using System.Collections.Frozen;
using System.Text.Json;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Server;
using Flotilla.Topology.Access;

namespace Flotilla.Cli.Backup;

/// <summary>The users in a backup, with their rights and the digests of their tokens.</summary>
internal sealed class BackedUpUsers
{
    /// <summary>So many come back with one request.</summary>
    private const int AtOnce = 20;

    private readonly StoredUserDocument[] _users;
    private readonly Dictionary<string, long> _revoked = new(StringComparer.Ordinal);

    /// <summary>Reads them.</summary>
    /// <exception cref="IOException">A later release has written them in another way.</exception>
    public BackedUpUsers(AccessPages pages)
    {
        try
        {
            var documents = pages.Present
                .Select(static page => JsonSerializer.Deserialize(page.Content.Span, UserDocumentsJson.Default.StoredUsersDocument))
                .OfType<StoredUsersDocument>().ToArray();
            var users = documents.SelectMany(static page => page.Users ?? []).OrderBy(static user => user.Name, StringComparer.Ordinal);
            _users = UserChanges.HasOnlyLastBackup(pages) ? [] : [.. users];
            foreach (var (identity, until) in documents.SelectMany(static page => page.Revoked ?? FrozenDictionary<string, long>.Empty))
            {
                _revoked[identity] = until;
            }
        }
        catch (JsonException problem)
        {
            throw new IOException($"the users in the backup can't be read: {problem.Message} Use the release that made it", problem);
        }
    }

    /// <summary>How many there are.</summary>
    public int Count => _users.Length;

    /// <summary>A line for each user, with the rights and the tokens that are still valid.</summary>
    public IEnumerable<string> Lines(DateTimeOffset now) => _users.Select(user =>
    {
        var tokens = (user.Tokens ?? []).Select(StoredToken.Parse).OfType<StoredToken>().Where(token => token.IsValidAt(now)).ToArray();
        var list = string.Join("; ", tokens.Select(static token =>
            $"made {token.Made?.UtcDateTime.ToString("yyyy-MM-dd HH:mm") ?? "long ago"}, "
                + (token.Ends is { } end ? $"ends {end.UtcDateTime:yyyy-MM-dd HH:mm}" : "never ends")));
        return Printable.Field(
            $"  {user.Name}: {(user.Rights.Count == 0 ? "none" : string.Join(", ", user.Rights))}; "
                + (tokens.Length == 0 ? "no token" : $"{tokens.Length} token{(tokens.Length == 1 ? "" : "s")} ({list})"));
    });

    /// <summary>Sends them to a cluster. Returns the first failure, or null.</summary>
    public async Task<WriteResult?> RestoreAsync(FlotillaClient client, CancellationToken stop)
    {
        var parts = _users.Chunk(AtOnce).Select(static users => new StoredUsersDocument(users, null));
        foreach (var part in _revoked.Count > 0 ? parts.Append(new StoredUsersDocument(null, _revoked)) : parts)
        {
            var result = await client.RestoreUsersAsync(part, stop);
            if (result.Outcome != CallOutcome.Ok)
            {
                return result;
            }
        }

        return null;
    }
}
