using System.Buffers;
using System.Text;
using Flotilla.Contracts.Http;

namespace Flotilla.Contracts.Queues;

/// <summary>
/// The keys of one job queue (docs/internals/queues.md). Enqueuers, workers and nodes all build them here. They begin with
/// <c>PREFIXqueue/{NAME}/</c>, where the braces are a hash tag, so all keys of a queue share one slot.
/// </summary>
internal sealed record QueueKeys
{
    private const string Root = "queue/{";
    private const int MaxNameLength = 100;
    private const int MaxPrefixLength = 256;

    private static readonly byte[] RootBytes = Encoding.UTF8.GetBytes(Root);

    private static readonly SearchValues<char> NameCharacters =
        SearchValues.Create("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");

    /// <summary>Builds the keys for an application's prefix and a queue's name.</summary>
    /// <exception cref="ArgumentException">The prefix or the name is not valid.</exception>
    public QueueKeys(string prefix, string name)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        ArgumentNullException.ThrowIfNull(name);
        if (PrefixRefusal(prefix) is { } wrongPrefix)
        {
            throw new ArgumentException(wrongPrefix, nameof(prefix));
        }

        if (NameRefusal(name) is { } wrongName)
        {
            throw new ArgumentException(wrongName, nameof(name));
        }

        Name = name;
        Prefix = WithSlash(prefix);
        Folder = $"{RootOf(prefix)}{name}}}/";
    }

    /// <summary>The application's prefix, with its final slash.</summary>
    public string Prefix { get; }

    /// <summary>The queue's name.</summary>
    public string Name { get; }

    /// <summary>The common prefix of all the queue's keys.</summary>
    public string Folder { get; }

    /// <summary>Tells an operator what to do if the queue <see cref="IsEvictable"/>.</summary>
    public string EvictionWarning => $"a quota with eviction covers the queue {Name}, and could delete its jobs. "
        + $"Protect the application's queues with a quota without --evict: flotilla quota set {ShellLine.Word(Prefix + "queue/")} 10GiB";

    /// <summary>The common prefix of the keys of all queues of an application. A queue's name follows it.</summary>
    public static string RootOf(string prefix) => WithSlash(prefix) + Root;

    /// <summary>Why a queue cannot have this name; null if it can.</summary>
    public static string? NameRefusal(string name) =>
        name.Length is 0 or > MaxNameLength || name.AsSpan().ContainsAnyExcept(NameCharacters)
            ? $"A queue's name has 1 to {MaxNameLength} ASCII letters, digits, hyphens, underscores and dots. "
                + "Give the application's key prefix separately."
            : null;

    /// <summary>Why an application's queues cannot have this prefix; null if they can.</summary>
    public static string? PrefixRefusal(string prefix) =>
        prefix.Length > MaxPrefixLength || prefix.Contains('{', StringComparison.Ordinal)
            ? $"A queue's prefix has at most {MaxPrefixLength} characters. It cannot contain a brace, because the name is the hash tag."
            : null;

    /// <summary>The name of the queue to which a key belongs, given the key's text after <see cref="RootOf"/>; null for none.</summary>
    public static string? NameIn(ReadOnlySpan<char> afterRoot)
    {
        var end = afterRoot.IndexOf("}/", StringComparison.Ordinal);
        if (end < 0)
        {
            return null;
        }

        var name = afterRoot[..end].ToString();
        return NameRefusal(name) is null ? name : null;
    }

    /// <summary>The application's prefix in a key of any queue; null for all other keys.</summary>
    public static string? PrefixIn(string key)
    {
        var rootStart = key.IndexOf(Root, StringComparison.Ordinal);
        if (rootStart < 0 || NameIn(key.AsSpan(rootStart + Root.Length)) is null)
        {
            return null;
        }

        // The constructor would have appended a missing slash, so a prefix that lacks it belongs to no queue.
        var prefix = key[..rootStart];
        var isValidPrefix = PrefixRefusal(prefix) is null && WithSlash(prefix) == prefix;
        return isValidPrefix ? prefix : null;
    }

    /// <summary>The queue to which a key belongs; null for none.</summary>
    public static QueueKeys? OfKey(string key)
    {
        if (PrefixIn(key) is not { } prefix)
        {
            return null;
        }

        var afterRoot = key.AsSpan(RootOf(prefix).Length);
        return new QueueKeys(prefix, NameIn(afterRoot)!);
    }

    /// <summary>A quick test on the bytes of a key: if it fails, <see cref="OfKey"/> would return null.</summary>
    public static bool MayBelongToQueue(ReadOnlySpan<byte> key) => key.IndexOf(RootBytes) >= 0;

    /// <summary>The common prefix of the keys of the jobs in one state.</summary>
    public string FolderOf(JobState state) => $"{Folder}{JobKey.NameOf(state)}/";

    /// <summary>The key of a job's record.</summary>
    public string KeyOf(JobKey job) => Folder + job;

    /// <summary>The key of the record which shows that a job with this ID was enqueued recently.</summary>
    public string KeyOfId(string id) => $"{Folder}id/{id}";

    /// <summary>Whether a key is one that <see cref="KeyOfId"/> returns.</summary>
    public bool IsKeyOfId(string key) => key.StartsWith(KeyOfId(""), StringComparison.Ordinal);

    /// <summary>Parses the key of one of this queue's jobs. Returns null for any other key.</summary>
    public JobKey? JobOf(ReadOnlySpan<char> key) =>
        key.StartsWith(Folder, StringComparison.Ordinal) ? JobKey.Parse(key[Folder.Length..]) : null;

    /// <summary>Whether one of the cluster's quotas could evict any of the queue's records.</summary>
    public bool IsEvictable(IReadOnlyList<(string Prefix, bool Evicts)> quotas)
    {
        // Of the quotas that cover the whole queue, only the one with the longest prefix applies. If there is none, Evicts is false.
        var covering = quotas.Where(quota => Folder.StartsWith(quota.Prefix, StringComparison.Ordinal));
        var innermost = covering.OrderBy(static quota => quota.Prefix.Length).LastOrDefault();

        // A quota may also cover only some of the queue's keys.
        var inside = quotas.Where(quota => quota.Prefix.StartsWith(Folder, StringComparison.Ordinal));
        return innermost.Evicts || inside.Any(static quota => quota.Evicts);
    }

    // Appends a slash to a prefix that ends with a letter or digit. WithPrefix in Flotilla.Extensions has the same rule, so
    // "shop" and "shop/" name the same queues everywhere.
    private static string WithSlash(string prefix) => prefix is [.., var last] && char.IsLetterOrDigit(last) ? prefix + "/" : prefix;
}
