using System.Collections.Frozen;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Access;

/// <summary>
/// Builds one change to the users, their permissions and the cluster-wide settings that are stored with them.
/// <para>This data is divided into JSON documents, called pages, so that a change need not rewrite all of it. A user belongs to the page
/// that its name selects. Page 0 also has the settings, and the users that were stored before there were several pages; such
/// a user moves to its own page when it is changed. Each page that a change touches is replaced as a whole.</para>
/// </summary>
/// <param name="rules">The version that the change is based on.</param>
internal sealed class AccessEdit(AccessRules rules)
{
    /// <summary>The maximum size of all users together, including space for a second token each: about 10,000 users.</summary>
    public const int MaxBytes = 2 << 20;

    private readonly SortedDictionary<int, AccessDocument> _changed = [];
    private bool _checksCapacity = true; // False for changes that must succeed even if the users fill their space.

    /// <summary>The quotas before this change.</summary>
    public QuotaTable Quotas => rules.Quotas;

    /// <summary>The cluster's bootstrap id before this change; null for none.</summary>
    public string? BootstrapId => rules.BootstrapId;

    /// <summary>A user, or null.</summary>
    public StoredUser? Find(string name) => UserIn(AccessPages.NumberFor(name), name) ?? UserIn(0, name);

    /// <summary>Adds a user or replaces the one of this name.</summary>
    public void Put(StoredUser user)
    {
        var page = AccessPages.NumberFor(user.Name);
        var users = this[page].Users;
        var exists = UserIn(page, user.Name) is not null;
        this[page] = this[page] with
        {
            Users = exists ? [.. users.Select(other => other.Name == user.Name ? user : other)] : [.. users, user],
        };
        if (page != 0)
        {
            RemoveFrom(0, user.Name);
        }
    }

    /// <summary>Removes a user. It is no error if the user does not exist.</summary>
    public void Remove(string name)
    {
        // The page is written even if it lacks the user. Only the log can tell whether this process has missed the user's creation.
        var page = AccessPages.NumberFor(name);
        _changed.TryAdd(page, this[page]);
        RemoveFrom(page, name);
        RemoveFrom(0, name);
    }

    /// <summary>Lets a node get replicas. If the node was removed, its certificates are accepted again, unless they are revoked.</summary>
    public void Admit(string node)
    {
        var page = AccessPages.NumberFor(node);
        if (!rules.Admits(node))
        {
            this[page] = this[page] with { Nodes = [.. this[page].Nodes, node] };
        }

        if (this[page].Removed is { } removed && removed.ContainsKey(node))
        {
            this[page] = this[page] with { Removed = removed.Where(other => other.Key != node).ToDictionary(StringComparer.Ordinal) };
        }
    }

    /// <summary>Records that a node is removed at a time, in milliseconds since 1970.</summary>
    public void NoteRemoval(string node, long atMs)
    {
        var page = AccessPages.NumberFor(node);
        var removed = new Dictionary<string, long>(this[page].Removed ?? FrozenDictionary<string, long>.Empty, StringComparer.Ordinal)
        {
            [node] = atMs,
        };
        this[page] = this[page] with { Removed = removed };
        _checksCapacity = false; // A removed node must not keep its access for lack of space.
    }

    /// <summary>Revokes the certificates of an identity that were issued up to a given time.</summary>
    /// <param name="identity">The identity that the certificates name.</param>
    /// <param name="name">The name in the identity, which selects the page.</param>
    /// <param name="untilMs">The time, in milliseconds since 1970.</param>
    /// <param name="isNow">
    /// True if the time is the current time. A later stored time then comes from a wrong clock, and is replaced. Otherwise the later of the
    /// two times is kept.
    /// </param>
    public void Revoke(string identity, string name, long untilMs, bool isNow = false)
    {
        var page = AccessPages.NumberFor(name);
        var revoked = new Dictionary<string, long>(this[page].Revoked ?? FrozenDictionary<string, long>.Empty, StringComparer.Ordinal);
        revoked[identity] = isNow ? untilMs : Math.Max(untilMs, revoked.GetValueOrDefault(identity));
        this[page] = this[page] with { Revoked = revoked };
        _checksCapacity = false; // A stolen key must not stay valid for lack of space.
    }

    /// <summary>Changes what the first page says of the whole cluster: its backups, settings and quotas.</summary>
    public void NoteOfCluster(Func<AccessDocument, AccessDocument> change)
    {
        this[0] = change(this[0]);
        _checksCapacity = false;
    }

    /// <summary>Serializes the change for the log. Returns null if nothing has changed.</summary>
    /// <param name="refusal">Why the change must not be made; null if it may.</param>
    public byte[]? Write(out ChangeAnswer? refusal)
    {
        refusal = null;
        if (_changed.Count == 0)
        {
            return null;
        }

        if (rules.State.Version == 0)
        {
            _changed.TryAdd(0, rules[0].Document); // The built-in user admin is not in the log until the first change stores it.
        }

        var pages = _changed.Select(static page => (Number: page.Key, Content: UserPage.Write(page.Value))).ToArray();
        if (!HasAdmin)
        {
            refusal = new ChangeAnswer(
                ChangeCode.Refused, [],
                "This is the last user with the admin permission, which is needed to manage users. Grant it to another user first.");
        }
        else if (Array.Exists(pages, static page => page.Content.Length > AccessPage.MaxContentBytes)
            || (_checksCapacity && !HasCapacity(pages)))
        {
            refusal = new ChangeAnswer(
                ChangeCode.Refused, [],
                $"All users and their permissions together may take {MaxBytes >> 10} KiB, including space for a "
                    + "second token of each. Nothing was changed: remove users or permissions first.");
        }

        return AccessPages.Write([.. pages.Select(page => AccessPage.Of(page.Number, NextVersionOf(page.Number), page.Content))]);
    }

    private bool HasAdmin =>
        _changed.Values.Any(static page => page.Users.Any(static user => user.Rights.Contains("admin", StringComparer.Ordinal)))
            || Enumerable.Range(0, AccessPages.Count).Any(number => !_changed.ContainsKey(number) && rules[number].HasAdmin);

    // A change that needs no more space than before always fits. That includes a user's second token, whose space is reserved.
    private bool HasCapacity((int Number, byte[] Content)[] pages)
    {
        var changedBytesBefore = 0;
        var changedBytesAfter = 0;
        foreach (var (number, content) in pages)
        {
            var pageBytesBefore = rules[number].NeededBytes;
            var pageBytesAfter = UserPage.NeededBytesOf(this[number], content.Length);
            if (pageBytesAfter > pageBytesBefore && pageBytesAfter > AccessPage.MaxContentBytes)
            {
                return false;
            }

            changedBytesBefore += pageBytesBefore;
            changedBytesAfter += pageBytesAfter;
        }

        if (changedBytesAfter <= changedBytesBefore)
        {
            return true;
        }

        var totalBefore = Enumerable.Range(0, AccessPages.Count).Sum(number => rules[number].NeededBytes);
        return totalBefore - changedBytesBefore + changedBytesAfter <= MaxBytes;
    }

    // A page as this change has left it so far. Setting a page marks it as changed.
    private AccessDocument this[int page]
    {
        get => _changed.GetValueOrDefault(page) ?? rules[page].Document;
        set => _changed[page] = value;
    }

    private ulong NextVersionOf(int page) => (rules.State.Pages[page]?.Version ?? 0) + 1;

    private StoredUser? UserIn(int page, string name) => this[page].Users.FirstOrDefault(user => user.Name == name);

    private void RemoveFrom(int page, string name)
    {
        if (UserIn(page, name) is not null)
        {
            this[page] = this[page] with { Users = [.. this[page].Users.Where(user => user.Name != name)] };
        }
    }
}
