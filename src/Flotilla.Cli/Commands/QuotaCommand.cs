using System.CommandLine;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla quota</c>.</summary>
internal sealed class QuotaCommand : CliCommand
{
    private static readonly Flag<RedisDatabase?> Database = new(
        "--database", "NAME", "Apply the quota to this Redis database. A prefix then refers to keys within the database",
        Readers.Database)
    {
        IsOnlyTyped = true,
    };

    private static readonly Toggle Evict = new(
        "--evict", "With set: treat the records as a cache, and evict the least recently used ones when the quota is full");
    private static readonly Toggle Yes = new("--yes", "Do not ask for confirmation before existing records become evictable");

    private readonly Argument<string> _step = new("STEP") { Description = "list, set or remove" };
    private readonly Argument<string[]> _words = new("PREFIX SIZE")
    {
        Description = "The key prefix and, for set, the maximum total size of the keys and values",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public QuotaCommand()
        : base(
            "quota",
            "Limits the size of a key prefix or a Redis database. A full quota either rejects writes that add data, or evicts records. "
                + "A key counts only against the quota with the longest matching prefix.",
            "flotilla quota set orders/ 50GiB", "rejects writes that would exceed 50 GiB",
            "flotilla quota set --database 3 2GiB --evict", "makes database 3 a cache; asks first if it has records",
            "flotilla quota set --database 3 session: 1GiB", "protects a part of that cache from eviction",
            "flotilla quota list", "shows usage, rejected writes and evictions",
            "flotilla quota remove orders/", "removes the limit")
    {
        Add(_step);
        Add(_words);
        Use(Database, Evict, Yes, ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var step = invocation.Argument(_step)!;
        var words = invocation.Argument(_words) ?? [];
        if (step is not ("list" or "set" or "remove"))
        {
            throw new UsageException($"there is no quota command '{step}': list, set or remove");
        }

        if (step is "list" && (words.Length > 0 || invocation.Has(Database)))
        {
            throw new UsageException("list takes no prefix or database: flotilla quota list");
        }

        if (step is not "set" && invocation.IsTyped(Evict))
        {
            throw new UsageException($"{Evict.Name} applies only to: flotilla quota set PREFIX SIZE");
        }

        var quota = step is "set" ? QuotaOf(invocation, words) : null;

        // The quota is null unless the step is "set", and the prefix is null only for "list".
        var prefix = step is "remove" ? PrefixOf(invocation, words, "flotilla quota remove PREFIX") : quota?.Prefix;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var (outcome, existing, error) = await client.QuotasAsync(invocation.Shell.Stop);
        if (existing is null)
        {
            return CommonFlags.Explain(invocation, outcome, error);
        }

        return prefix is null ? List(invocation, existing) : await ChangeAsync(invocation, existing, prefix, quota);
    }

    private static Quota QuotaOf(Invocation invocation, string[] words)
    {
        const string Usage = "flotilla quota set PREFIX SIZE";
        if (words is not [.. var wordsBeforeSize, _])
        {
            throw new UsageException($"a size is needed: {Usage}");
        }

        var prefix = PrefixOf(invocation, wordsBeforeSize, Usage);
        var readSize = Readers.Size(1, Quota.MostBytes);
        if (!readSize(words[^1], out var bytes, out var expected))
        {
            throw new UsageException($"'{words[^1]}' is not a size: {expected}");
        }

        // Eviction removes records, so only the command line can turn it on, not a variable or config file.
        var quota = new Quota(prefix, bytes, invocation.IsTyped(Evict) && invocation.Get(Evict));
        return quota.Refusal is { } refusal ? throw new UsageException(refusal) : quota;
    }

    private static string PrefixOf(Invocation invocation, string[] words, string usage)
    {
        // Database 0, the sharded database, is read as null.
        var isDatabaseZero = invocation.TryGet(Database, out var database) && database is null;
        if (isDatabaseZero && (words is [] or [""]))
        {
            throw new UsageException("the sharded database has no prefix of its own: name one, or the database of --resp-database");
        }

        // A Redis database is stored as a key prefix. With --database, the user's prefix is optional, and follows that of the database.
        var isWholeDatabase = words.Length == 0 && database is not null;
        if (words.Length != 1 && !isWholeDatabase)
        {
            throw new UsageException($"write it as {usage}, or with {Database.Name}");
        }

        var databasePrefix = Encoding.UTF8.GetString((database?.Prefix ?? default).Span);
        return isWholeDatabase ? databasePrefix : databasePrefix + words[0];
    }

    private static int List(Invocation invocation, QuotasDocument existing)
    {
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, existing);
        }
        else if (existing.Quotas.Count == 0)
        {
            invocation.Shell.Err.WriteLine("there is no quota; to make one: flotilla quota set PREFIX SIZE");
        }
        else
        {
            QuotaGrid.Of(existing.Quotas).Write(invocation.Shell);
        }

        foreach (var warning in existing.Warnings)
        {
            invocation.Warn(Printable.Field(warning));
        }

        return ExitCode.Done;
    }

    // Sets the prefix's quota, or removes it if `quota` is null. A removal is sent even if the cluster lists no such quota, because some
    // shards may still have it.
    private static async Task<int> ChangeAsync(Invocation invocation, QuotasDocument existing, string prefix, Quota? quota)
    {
        var name = QuotaGrid.NameOf(prefix);
        var notice = invocation.Get(Yes) ? null : await new EvictionNotice(invocation, existing).OfAsync(prefix, quota);
        if (notice is not null && !await Consent.AskAsync(invocation.Shell, $"{notice}\n", "Nothing was changed."))
        {
            return ExitCode.Failed;
        }

        if (quota is null)
        {
            var done = existing.Quotas.Any(other => other.Prefix == prefix) ? $"the quota for {name} is removed" : $"{name} had no quota";
            return await ChangeRun.FollowAsync(invocation, (client, wait, cancel) => client.RemoveQuotaAsync(prefix, wait, cancel), done);
        }

        var setting = new QuotaSetting(prefix, quota.MaxBytes, quota.Evicts);
        var whenFull = quota.Evicts ? "evicts records when it is full" : "refuses growth beyond that";
        var exit = await ChangeRun.FollowAsync(
            invocation, (client, wait, cancel) => client.SetQuotaAsync(setting, wait, cancel),
            $"{name} may have {ByteSize.Text(quota.MaxBytes)}, and {whenFull}");
        if (exit == ExitCode.Done)
        {
            await HintIfUnusedAsync(invocation, prefix);
        }

        return exit;
    }

    // A quota is often set before its records exist, so this is only a hint.
    private static async Task HintIfUnusedAsync(Invocation invocation, string prefix)
    {
        var wildcard = prefix.AsSpan().IndexOfAny('*', '?', '[');
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var isKnownEmpty = true;
        await foreach (var page in client.ScanAsync(Encoding.UTF8.GetBytes(prefix), 1, invocation.Shell.Stop))
        {
            if (page.Document is { Items.Count: > 0 })
            {
                return;
            }

            isKnownEmpty &= page.Document is not null; // The user may lack the permission to read these keys.
        }

        if (isKnownEmpty)
        {
            await invocation.Shell.Err.WriteLineAsync($"flotilla: hint: the quota for {QuotaGrid.NameOf(prefix)} covers no key yet");
        }

        if (wildcard >= 0)
        {
            await invocation.Shell.Err.WriteLineAsync(
                $"flotilla: hint: a prefix is not a pattern, so {prefix[wildcard]} matches only itself. "
                + $"If you mean {QuotaGrid.NameOf(prefix[..wildcard])}, set that quota, and remove this one");
        }
    }
}
