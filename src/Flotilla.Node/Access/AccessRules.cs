using System.Globalization;
using System.Runtime.CompilerServices;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Access;

namespace Flotilla.Node.Access;

/// <summary>
/// One version of the users and their permissions, parsed for lookups. Immutable and thread-safe.
/// <para>The data is divided into JSON documents, called pages (<see cref="UserPage"/>). Everything about a user or node is in the page
/// that its name selects. Page 0 also has the cluster-wide settings, such as quotas, and whatever was stored before format level 6 and has
/// not changed since. That is why lookups fall back to page 0.</para>
/// </summary>
internal sealed class AccessRules
{
    // Caches of parsed pages and versions. A change replaces only a few pages, so the others need not be parsed again.
    private static readonly ConditionalWeakTable<AccessPage, UserPage> ParsedPages = [];
    private static readonly ConditionalWeakTable<AccessState, AccessRules> ParsedVersions = [];

    private readonly UserPage[] _pages;

    private AccessRules(AccessState state)
    {
        State = state;
        _pages = new UserPage[AccessPages.Count];
        Array.Fill(_pages, UserPage.Empty);
        foreach (var page in state.Pages.Present)
        {
            _pages[page.Number] = ParsedPages.GetValue(page, static page => UserPage.Of(page.Content));
        }

        if (state.Version == 0)
        {
            _pages[0] = UserPage.First; // Nothing was stored yet, so only the built-in user admin exists.
        }
    }

    /// <summary>The version.</summary>
    public AccessState State { get; }

    /// <summary>All users, by name.</summary>
    public IEnumerable<AccessUser> Users =>
        _pages.SelectMany(static page => page.Users.Values).OrderBy(static user => user.Name, StringComparer.Ordinal);

    /// <summary>An operator has paused healing and balancing.</summary>
    public bool IsPlacementPaused => _pages[0].Document.PlacementPaused == true;

    /// <inheritdoc cref="AccessDocument.BootstrapId"/>
    public string? BootstrapId => _pages[0].Document.BootstrapId;

    /// <summary><see cref="BootstrapId"/> as a number; 0 for none.</summary>
    public ulong BootstrapNumber =>
        ulong.TryParse(BootstrapId, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id) ? id : 0;

    /// <inheritdoc cref="AccessDocument.Maintenance"/>
    public IReadOnlyDictionary<string, long>? Maintenance => _pages[0].Document.Maintenance;

    /// <summary>Redis's setting for keyspace notifications.</summary>
    public KeyEventKinds KeyspaceEvents =>
        _pages[0].Document.KeyspaceEvents is { } text ? KeyEventSetting.Parse(text) ?? KeyEventKinds.None : KeyEventKinds.None;

    /// <summary>The cluster's quotas.</summary>
    public QuotaTable Quotas => field ??= _pages[0].Document.Quotas?.ToTable() ?? QuotaTable.Empty;

    /// <summary>Reads a version. A page that can't be read allows nothing.</summary>
    public static AccessRules Of(AccessState state) => ParsedVersions.GetValue(state, static state => new AccessRules(state));

    /// <summary>A page; empty if it does not exist.</summary>
    public UserPage this[int number] => _pages[number];

    /// <summary>The last backup, with its age at the given time; null while this process does not know the document.</summary>
    public LastBackupDocument? LastBackupAt(DateTimeOffset now)
    {
        var page = _pages[0].Document;
        var last = page.LastBackup;
        var ageMs = now.ToUnixTimeMilliseconds() - last?.AtMs;
        return State.IsKnown ? new(last?.AtMs, ageMs, last?.Bytes) { Series = last?.Series, Begun = page.BegunBackups() } : null;
    }

    /// <summary>A user, or null.</summary>
    public AccessUser? Find(string name) =>
        _pages[AccessPages.NumberFor(name)].Users.GetValueOrDefault(name) ?? _pages[0].Users.GetValueOrDefault(name);

    /// <summary>Whether a node has shown a join token.</summary>
    public bool Admits(string node) =>
        _pages[AccessPages.NumberFor(node)].Document.Nodes.Contains(node, StringComparer.Ordinal)
            || _pages[0].Document.Nodes.Contains(node, StringComparer.Ordinal);

    /// <summary>When an operator has removed a node; null if that never happened, or if the node was admitted again since.</summary>
    public DateTimeOffset? RemovedAt(string node) =>
        _pages[AccessPages.NumberFor(node)].Document.Removed is { } removed && removed.TryGetValue(node, out var atMs)
            ? DateTimeOffset.FromUnixTimeMilliseconds(atMs)
            : null;

    /// <summary>
    /// The time up to which the certificates of an identity are revoked, by their time of issue; null if none is revoked.
    /// </summary>
    public DateTimeOffset? RevokedUntil(Identity identity)
    {
        var revoked = _pages[AccessPages.NumberFor(identity.Name)].Document.Revoked;
        return revoked is not null && revoked.TryGetValue(identity.ToString(), out var untilMs)
            ? DateTimeOffset.FromUnixTimeMilliseconds(untilMs)
            : null;
    }
}
