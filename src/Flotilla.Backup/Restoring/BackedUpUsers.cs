using System.Collections.Frozen;
using System.Text.Json;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Server;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Access;

namespace Flotilla.Backup.Restoring;

/// <summary>The users in a backup, with their permissions and the digests of their tokens.</summary>
internal sealed class BackedUpUsers
{
    /// <summary>The maximum number of users that one request restores.</summary>
    private const int UsersAtOnce = 20;

    // Together, these two limits keep a request within its maximum of 256 KiB.
    private const int UserBytesAtOnce = 128 << 10;
    private const int RevocationsAtOnce = 500;

    /// <summary>How long to wait for the shards to apply a quota. Shards that take longer apply it later by themselves.</summary>
    private static readonly TimeSpan QuotaWait = TimeSpan.FromMilliseconds(500);

    private readonly StoredUserDocument[] _users;

    /// <summary>The revoked identities, each with the time until which its revocation lasts.</summary>
    private readonly Dictionary<string, long> _revoked = new(StringComparer.Ordinal);

    /// <summary>Reads the users and quotas from their stored pages.</summary>
    /// <exception cref="IOException">A later release has written them in a different format.</exception>
    public BackedUpUsers(AccessPages pages)
    {
        try
        {
            var documents = pages.Present
                .Select(static page => JsonSerializer.Deserialize(page.Content.Span, UserDocumentsJson.Default.StoredUsersDocument))
                .OfType<StoredUsersDocument>().ToArray();
            var users = documents.SelectMany(static page => page.Users ?? []).OrderBy(static user => user.Name, StringComparer.Ordinal);

            // Pages that exist only for a setting, or for the record of the last backup, hold no real users.
            _users = UserChanges.HasOnlyLastBackup(pages) ? [] : [.. users];
            Quotas = UserChanges.QuotasIn(pages).All;
            KeyspaceEvents = UserChanges.KeyspaceEventsIn(pages);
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

    /// <summary>The number of users.</summary>
    public int Count => _users.Length;

    /// <summary>The quotas that were stored with the users, ordered by prefix.</summary>
    public IReadOnlyList<Quota> Quotas { get; }

    /// <summary>Redis's setting <c>notify-keyspace-events</c>, which was stored with the users; null if it was empty.</summary>
    public string? KeyspaceEvents { get; }

    /// <summary>
    /// Whether the backup has quotas or <see cref="KeyspaceEvents"/>, but no users or revocations. Such settings can be restored even to a
    /// cluster without access control, which accepts no users.
    /// </summary>
    public bool HasOnlySettings => (Quotas.Count > 0 || KeyspaceEvents is not null) && _users.Length + _revoked.Count == 0;

    /// <summary>A line of text for each user, with the permissions and the tokens that are still valid.</summary>
    public IEnumerable<string> Lines(DateTimeOffset now) => _users.Select(user =>
    {
        var tokens = (user.Tokens ?? []).Select(StoredToken.Parse).OfType<StoredToken>().Where(token => token.IsValidAt(now)).ToArray();
        var list = string.Join("; ", tokens.Select(Describe));
        var permissions = user.Rights.Count == 0 ? "none" : string.Join(", ", user.Rights);
        var plural = tokens.Length == 1 ? "" : "s";
        var tokenText = tokens.Length == 0 ? "no token" : $"{tokens.Length} token{plural} ({list})";
        return Printable.Field($"  {user.Name}: {permissions}; {tokenText}");
    });

    /// <summary>Restores the quotas and users to a cluster. Returns the first failure, or null.</summary>
    public async Task<(CallOutcome Outcome, CallError? Error)?> RestoreAsync(IClusterTransport client, CancellationToken stop)
    {
        // The reverse order puts a nested quota before the quota that encloses it, because the nested one may protect part of a cache from
        // eviction. Users come last, because restoring them may remove the permissions of the user who runs the restore.
        foreach (var (prefix, maxBytes, evicts) in Quotas.Reverse())
        {
            if (await client.SetQuotaAsync(new QuotaSetting(prefix, maxBytes, evicts), QuotaWait, stop) is { Document: null } failed)
            {
                return (failed.Outcome, failed.Error);
            }
        }

        if (HasOnlySettings)
        {
            return null;
        }

        var currentUsers = await client.UsersAsync(stop);
        if (currentUsers.Document is null)
        {
            return (currentUsers.Outcome, currentUsers.Error);
        }

        var admins = currentUsers.Document.Users.Where(static user => user.Rights.Contains("admin", StringComparer.Ordinal));
        foreach (var request in RequestsInOrder(admins.Select(static user => user.Name).ToHashSet(StringComparer.Ordinal)))
        {
            var result = await client.RestoreUsersAsync(request, stop);
            if (result.Outcome != CallOutcome.Ok)
            {
                return (result.Outcome, result.Error);
            }
        }

        return null;
    }

    private static string Describe(StoredToken token)
    {
        var made = token.Made?.UtcDateTime.ToString("yyyy-MM-dd HH:mm") ?? "long ago";
        var ends = token.Ends is { } end ? $"ends {end.UtcDateTime:yyyy-MM-dd HH:mm}" : "never ends";
        return $"made {made}, {ends}";
    }

    /// <summary>Divides users into documents that each fit into one request.</summary>
    private static IEnumerable<StoredUsersDocument> RequestsFor(IEnumerable<StoredUserDocument> users) =>
        users.Chunk(UsersAtOnce).SelectMany(Split);

    /// <summary>Halves a list of users until each half is small enough, or has only one user.</summary>
    private static IEnumerable<StoredUsersDocument> Split(StoredUserDocument[] users)
    {
        var request = new StoredUsersDocument(users, null);
        var bytes = JsonSerializer.SerializeToUtf8Bytes(request, UserDocumentsJson.Default.StoredUsersDocument).Length;
        if (bytes <= UserBytesAtOnce || users.Length == 1)
        {
            return [request];
        }

        var half = (users.Length + 1) / 2;
        return users.Chunk(half).SelectMany(Split);
    }

    // The current administrators and the revocations are sent last and together, because either may lock out the user who runs the restore.
    private List<StoredUsersDocument> RequestsInOrder(HashSet<string> admins)
    {
        var backedUpAdmins = _users.Where(user => admins.Contains(user.Name));
        var otherUsers = _users.Where(user => !admins.Contains(user.Name));
        List<StoredUsersDocument> earlier = [.. RequestsFor(otherUsers)];
        List<StoredUsersDocument> last = [.. RequestsFor(backedUpAdmins).DefaultIfEmpty(new(null, null))];

        // The very last request carries as many revocations as fit. Any further revocations need requests of their own before it.
        foreach (var (index, chunk) in _revoked.Chunk(RevocationsAtOnce).Index())
        {
            var revoked = chunk.ToDictionary(StringComparer.Ordinal);
            if (index == 0)
            {
                last[^1] = last[^1] with { Revoked = revoked };
            }
            else
            {
                earlier.Add(new(null, revoked));
            }
        }

        return [.. earlier, .. last];
    }
}
