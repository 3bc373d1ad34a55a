using System.Buffers.Text;
using System.Collections.Frozen;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Access;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Access;

/// <summary>The outcome of a change of users.</summary>
/// <param name="Answer">The status of the change to the access document.</param>
/// <param name="User">The user afterwards; null if there is none.</param>
public sealed record UserChange(ChangeAnswer Answer, AccessUser? User)
{
    /// <summary>A new token: a secret; null unless one was asked for.</summary>
    public string? Token { get; init; }

    /// <summary>Leaves out the token.</summary>
    public override string ToString() => $"{User?.Name}: {Answer.Code}";
}

/// <summary>
/// Changes users and their permissions, and the cluster-wide settings that are stored in the same document (<see cref="IAccess"/>). Each
/// change is a compare-and-swap on the document's version, and is repeated if another process was faster. Thread-safe.
/// <para>A change is a function that fills an <see cref="AccessEdit"/>. It returns null to go ahead, or a refusal.</para>
/// </summary>
/// <param name="access">Where the document is kept.</param>
/// <param name="clock">Gives the creation and expiry times of tokens; null for this machine's clock.</param>
public sealed class UserChanges(IAccess access, TimeProvider? clock = null)
{
    private const int MaxTokens = 10;
    private const int SecretBytes = 32;
    private const int RecordPauseMs = 100;
    private const int MaxWaitForDocumentMs = 1000;

    private static readonly ChangeAnswer Done = new(ChangeCode.Done, [], null);
    private static readonly ChangeAnswer UsersNotKnown = new(
        ChangeCode.NotReady, [], "This process has not received the list of users yet.");

    // If two changes are based on the same version, one must be retried. So this process serializes its changes.
    private readonly Lock _gate = new();
    private Task<ChangeAnswer> _lastChange = Task.FromResult(Done);
    private bool _isRecording;

    /// <summary>The version, and all users by name.</summary>
    public (ulong Version, IReadOnlyList<AccessUser> Users) All
    {
        get
        {
            var rules = AccessRules.Of(access.State);
            return (rules.State.Version, [.. rules.Users]);
        }
    }

    /// <summary>Redis's setting for keyspace notifications, which is kept beside the users.</summary>
    public KeyEventKinds KeyspaceEvents => AccessRules.Of(access.State).KeyspaceEvents;

    private DateTimeOffset Now => (clock ?? Machine.Current).GetUtcNow();

    /// <summary>The tokens of a user that have not expired.</summary>
    public IEnumerable<StoredToken> ValidTokens(AccessUser user) => user.Tokens.Where(token => token.IsValidAt(Now));

    private IEnumerable<string> UnexpiredTokens(StoredUser? user) =>
        (user?.Tokens ?? []).Where(text => StoredToken.Parse(text)?.IsValidAt(Now) != false);

    /// <summary>
    /// Creates a user, or replaces a user's permissions. A <paramref name="redisDatabase"/> of null keeps the user's Redis database, and
    /// "0" resets it to the port's default.
    /// </summary>
    public Task<UserChange> SetAsync(string name, IReadOnlyList<Permission> permissions, TimeSpan timeout, string? redisDatabase = null) =>
        ChangeAsync(name, timeout, (_, user) => (user ?? new StoredUser { Name = name }) with
        {
            Rights = [.. permissions.Select(static permission => permission.ToString())],
            RedisDatabase = redisDatabase == "0" ? null : redisDatabase ?? user?.RedisDatabase,
        });

    /// <summary>
    /// Creates a token. Earlier tokens stay valid until they expire or are revoked, so that clients can be switched over. Up to ten are
    /// valid.
    /// </summary>
    /// <param name="name">The user.</param>
    /// <param name="life">The token expires after this time; null for never.</param>
    /// <param name="timeout">How long to wait.</param>
    public async Task<UserChange> AddTokenAsync(string name, TimeSpan? life, TimeSpan timeout)
    {
        var token = $"{name}.{Base64Url.EncodeToString(Machine.Current.Secret(SecretBytes))}";
        var now = Now;
        ChangeAnswer? refusal = null;
        var change = await ChangeAsync(name, timeout, (_, user) =>
        {
            var valid = UnexpiredTokens(user).ToArray();
            refusal = RefusalOfNewToken(name, valid.Length);
            var made = new StoredToken(StoredToken.HashOf(token), now, now + life);
            return refusal is null ? user! with { Tokens = [.. valid, made.ToString()] } : user;
        }, mustExist: true);
        if (refusal is not null)
        {
            return change with { Answer = refusal, User = null };
        }

        return change.User is not null && change.Answer.Code == ChangeCode.Done ? change with { Token = token } : change;
    }

    private static ChangeAnswer? RefusalOfNewToken(string name, int validTokens) => validTokens >= MaxTokens
        ? new(ChangeCode.Refused, [], $"{name} has {MaxTokens} valid tokens already: revoke the earlier ones first.")
        : null;

    /// <summary>Revokes the tokens of a user.</summary>
    /// <param name="name">The user.</param>
    /// <param name="exceptNewest">Keep the newest token that has not expired.</param>
    /// <param name="timeout">How long to wait.</param>
    public Task<UserChange> RevokeAsync(string name, bool exceptNewest, TimeSpan timeout) =>
        ChangeAsync(name, timeout, (_, user) => WithoutTokens(user!, exceptNewest), mustExist: true);

    /// <summary>Revokes a user's tokens and certificates in one change. Certificates are revoked even if the user is gone.</summary>
    public async Task<UserChange> RevokeWithCertificatesAsync(string name, bool exceptNewest, TimeSpan timeout)
    {
        StoredUser? next = null;
        var answer = await RevokeCertificatesAsync([new Identity(IdentityKind.User, name)], timeout, edit =>
        {
            next = edit.Find(name) is { } user ? WithoutTokens(user, exceptNewest) : null;
            if (next is not null)
            {
                edit.Put(next);
            }
        });
        if (answer.Code == ChangeCode.Done && next is null)
        {
            answer = new ChangeAnswer(ChangeCode.Unknown, [], $"There is no user {name}. Certificates of that name are revoked anyway.");
        }

        return new UserChange(answer, answer.Code == ChangeCode.Done ? new AccessUser(next!) : null);
    }

    private StoredUser WithoutTokens(StoredUser user, bool exceptNewest) =>
        user with { Tokens = exceptNewest ? [.. UnexpiredTokens(user).TakeLast(1)] : [] };

    /// <summary>Removes a user. It is no error if the user does not exist.</summary>
    public async Task<UserChange> RemoveAsync(string name, TimeSpan timeout) => new(
        await ReplaceAsync(timeout, edit =>
        {
            edit.Remove(name);
            return null;
        }),
        null);

    /// <summary>Lets a node get replicas, and ends an earlier removal: an operator has added it, or it has shown a join token.</summary>
    public Task<ChangeAnswer> AdmitAsync(string node, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        edit.Admit(node);
        return null;
    });

    /// <summary>Refuses the present certificates of a node once it is in no shard, until <see cref="AdmitAsync"/>.</summary>
    public Task<ChangeAnswer> NoteRemovalAsync(string node, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        edit.NoteRemoval(node, Now.ToUnixTimeMilliseconds());
        return null;
    });

    /// <summary>Pauses or resumes healing and balancing.</summary>
    public Task<ChangeAnswer> PausePlacementAsync(bool isPaused, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        edit.NoteOfCluster(page => page with { PlacementPaused = isPaused });
        return null;
    });

    /// <summary>Gives the cluster a bootstrap id, unless it has one.</summary>
    public Task<ChangeAnswer> ProposeBootstrapIdAsync(string id, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        if (edit.BootstrapId is null)
        {
            edit.NoteOfCluster(page => page with { BootstrapId = id });
        }

        return null;
    });

    /// <summary>Puts a node into maintenance for a time from now on. A time of zero ends its maintenance.</summary>
    public Task<ChangeAnswer> SetMaintenanceAsync(string node, TimeSpan duration, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        edit.NoteOfCluster(page =>
        {
            var nowMs = Now.ToUnixTimeMilliseconds();
            var ends = new Dictionary<string, long>(page.Maintenance ?? FrozenDictionary<string, long>.Empty, StringComparer.Ordinal)
            {
                [node] = nowMs + (long)duration.TotalMilliseconds,
            };
            return page with { Maintenance = ends.Where(end => end.Value > nowMs).ToDictionary(StringComparer.Ordinal) };
        });
        return null;
    });

    /// <summary>Changes <see cref="KeyspaceEvents"/> for the whole cluster.</summary>
    public Task<ChangeAnswer> SetKeyspaceEventsAsync(KeyEventKinds kinds, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        edit.NoteOfCluster(page => page with { KeyspaceEvents = KeyEventSetting.TextOf(kinds) });
        return null;
    });

    /// <summary>Sets the quota of a prefix, or with null removes it.</summary>
    public Task<ChangeAnswer> SetQuotaAsync(string prefix, Quota? quota, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        var present = edit.Quotas.All.FirstOrDefault(other => other.Prefix == prefix);
        if (present == quota)
        {
            return null;
        }

        if (present is null && edit.Quotas.All.Count == QuotaTable.MaxQuotas)
        {
            return new ChangeAnswer(ChangeCode.Refused, [], $"A cluster can have at most {QuotaTable.MaxQuotas} quotas: remove one first.");
        }

        // The version is at least the current time. A recovery may have lost newer tables here that other shards still have, and the
        // new table must supersede those too.
        var version = Math.Max(edit.Quotas.Version + 1, (ulong)Now.ToUnixTimeMilliseconds());
        var others = edit.Quotas.All.Where(other => other != present);
        var next = new QuotaTable(version, quota is null ? others : others.Append(quota));
        edit.NoteOfCluster(page => page with { Quotas = StoredQuotas.Of(next) });
        return null;
    });

    /// <summary>Takes over a table of quotas from the log of a shard, if a recovery has left an older one here.</summary>
    public Task<ChangeAnswer> AdoptQuotasAsync(QuotaTable table, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        if (table.Version > edit.Quotas.Version)
        {
            edit.NoteOfCluster(page => page with { Quotas = StoredQuotas.Of(table) });
        }

        return null;
    });

    /// <summary>The table of quotas in a document, such as that of a backup.</summary>
    public static QuotaTable QuotasIn(AccessPages pages) =>
        (pages?[0] is { } first ? UserPage.Read(first.Content).Quotas?.ToTable() : null) ?? QuotaTable.Empty;

    /// <summary>The setting <c>notify-keyspace-events</c> in a document, such as that of a backup; null if it is empty.</summary>
    public static string? KeyspaceEventsIn(AccessPages pages) =>
        pages?[0] is { } first && UserPage.Read(first.Content).KeyspaceEvents is { Length: > 0 } setting ? setting : null;

    /// <summary>
    /// Refuses every certificate of these names that was made until now. Later ones are accepted. Returns once a new certificate is certain
    /// to count as later, up to a second from now.
    /// </summary>
    public Task<ChangeAnswer> RevokeCertificatesAsync(IReadOnlyList<Identity> identities, TimeSpan timeout) =>
        RevokeCertificatesAsync(identities, timeout, alsoEdit: null);

    private async Task<ChangeAnswer> RevokeCertificatesAsync(
        IReadOnlyList<Identity> identities, TimeSpan timeout, Action<AccessEdit>? alsoEdit)
    {
        var until = Revocations.Until(Now);
        var answer = await ReplaceAsync(timeout, edit =>
        {
            foreach (var identity in identities)
            {
                edit.Revoke(identity.ToString(), identity.Name, until.ToUnixTimeMilliseconds(), isNow: true);
            }

            alsoEdit?.Invoke(edit);
            return null;
        });
        if (answer.Code == ChangeCode.Done && until - Now is { Ticks: > 0 } left)
        {
            using var timer = new PeriodicTimer(left + TimeSpan.FromMilliseconds(1), clock ?? Machine.Current);
            _ = await timer.WaitForNextTickAsync();
        }

        return answer;
    }

    /// <summary>
    /// Restores users from a backup, with their permissions and tokens, and the revoked certificates. Users with the same names are
    /// replaced; all others stay.
    /// </summary>
    public Task<ChangeAnswer> RestoreAsync(StoredUsersDocument backup, TimeSpan timeout) => ReplaceAsync(timeout, edit =>
    {
        foreach (var user in backup.Users ?? [])
        {
            string[] valid = [.. (user.Tokens ?? []).Where(text => StoredToken.Parse(text)?.IsValidAt(Now) == true)];
            edit.Put(new StoredUser { Name = user.Name, Rights = user.Rights, Tokens = valid, RedisDatabase = user.RedisDatabase });
        }

        foreach (var (identity, untilMs) in backup.Revoked ?? FrozenDictionary<string, long>.Empty)
        {
            if (Identity.TryParse(identity, out var named))
            {
                edit.Revoke(identity, named.Name, untilMs);
            }
        }

        return null;
    });

    /// <summary>Records that the backup with this id begins.</summary>
    public Task<ChangeAnswer> BeginBackupAsync(string id, TimeSpan timeout) => RecordAsync(timeout, page => page.WithBegun(id));

    /// <summary>Records that a backup of this size is complete now.</summary>
    /// <remarks>The cluster adopts <paramref name="series"/> if it has none, or if its series is <paramref name="replaces"/>.</remarks>
    public Task<ChangeAnswer> RecordBackupAsync(
        long bytes, TimeSpan timeout, string? series = null, string? id = null, string? replaces = null, string? folder = null) =>
        RecordAsync(timeout, page => page.WithComplete(new(Now.ToUnixTimeMilliseconds(), bytes, series, id), replaces, folder));

    // Records one backup at a time, after a pause. Otherwise a flood of such requests could keep an administrator from revoking their
    // sender.
    private async Task<ChangeAnswer> RecordAsync(TimeSpan timeout, Func<AccessDocument, AccessDocument> change)
    {
        if (Interlocked.Exchange(ref _isRecording, true))
        {
            return new ChangeAnswer(ChangeCode.NotReady, [], "Another backup is being recorded: try again.");
        }

        try
        {
            await Machine.Current.Delay(RecordPauseMs);
            return await ReplaceAsync(timeout, edit =>
            {
                edit.NoteOfCluster(change);
                return null;
            });
        }
        finally
        {
            Volatile.Write(ref _isRecording, false);
        }
    }

    /// <summary>
    /// Whether a document exists only for the record of the last backup, or for a setting. Nobody has made its user <c>admin</c>, so a
    /// restore must not replace a real one with it.
    /// </summary>
    public static bool HasOnlyLastBackup(AccessPages pages)
    {
        if (pages?.Present.ToArray() is not [var only])
        {
            return false;
        }

        var document = UserPage.Of(only.Content).Document;
        var withoutSettings = document with
        {
            LastBackup = null,
            Begun = null,
            PlacementPaused = null,
            Maintenance = null,
            KeyspaceEvents = null,
            Quotas = null,
            BootstrapId = null,
        };
        return withoutSettings != document && UserPage.Write(withoutSettings).AsSpan().SequenceEqual(UserPage.Write(AccessDocument.First));
    }

    /// <summary>Why no certificate can be revoked yet; null if it can.</summary>
    public ChangeAnswer? RefusalToRevoke => access.State.IsKnown ? null : UsersNotKnown;

    private async Task<UserChange> ChangeAsync(
        string name, TimeSpan timeout, Func<AccessEdit, StoredUser?, StoredUser?> change, bool mustExist = false)
    {
        StoredUser? next = null;
        var answer = await ReplaceAsync(timeout, edit =>
        {
            var before = edit.Find(name);
            if (before is null && mustExist)
            {
                return new ChangeAnswer(ChangeCode.Unknown, [], $"There is no user {name}.");
            }

            next = change(edit, before)!;
            if (!ReferenceEquals(next, before))
            {
                edit.Put(next);
            }

            return null;
        });
        return new UserChange(answer, answer.Code == ChangeCode.Done ? new AccessUser(next!) : null);
    }

    private Task<ChangeAnswer> ReplaceAsync(TimeSpan timeout, Func<AccessEdit, ChangeAnswer?> fillEdit)
    {
        lock (_gate)
        {
            _lastChange = ReplaceAsync(_lastChange, NodeClock.Now.PlusMs(timeout.TotalMilliseconds), fillEdit);
            return _lastChange;
        }
    }

    /// <summary>Makes a change once the previous one has finished, and retries it if another process changed the document first.</summary>
    private async Task<ChangeAnswer> ReplaceAsync(Task before, Instant deadline, Func<AccessEdit, ChangeAnswer?> fillEdit)
    {
        await Task.Yield(); // Continues outside the caller's lock.
        await before.Quietly();

        // A process that has just started serves requests a moment before it hears of the document.
        if (access.State is { IsKnown: false } unknown)
        {
            var waitMs = Math.Clamp(deadline.MsSince(NodeClock.Now), 0, MaxWaitForDocumentMs);
            await Machine.Current.Delay(TimeSpan.FromMilliseconds(waitMs), unknown.Superseded).Quietly();
        }

        while (true)
        {
            var state = access.State;
            if (!state.IsKnown)
            {
                return UsersNotKnown;
            }

            if (NodeClock.Now > deadline)
            {
                return new ChangeAnswer(
                    ChangeCode.NotReady, [], "Other changes of users took too long, and nothing was changed: try again.");
            }

            var edit = new AccessEdit(AccessRules.Of(state));
            if (fillEdit(edit) is { } refusalOfEdit)
            {
                return refusalOfEdit;
            }

            var change = edit.Write(out var refusal);
            if (refusal is not null || change is null)
            {
                return refusal ?? Done;
            }

            var leftMs = Math.Max(1, deadline.MsSince(NodeClock.Now));
            var answer = await access.ReplaceAsync(state.Version, change, TimeSpan.FromMilliseconds(leftMs));
            var hasLostRace = answer.Code == ChangeCode.Refused && access.State.Version != state.Version;
            if (!hasLostRace)
            {
                return answer;
            }
        }
    }
}
