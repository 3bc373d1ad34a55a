using System.CommandLine;
using System.Text;
using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Certificates;
using Flotilla.Cli.Flags;
using Flotilla.Cli.FromRedis;
using Flotilla.Cli.FromRedis.Following;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Security;
using Flotilla.Redis;
using Flotilla.Shards.Hosting;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla copy-redis</c>.</summary>
internal sealed class CopyRedisCommand : CliCommand
{
    private const string LostKeysAdvice = "Make sure that Redis has lost no keys before you use --delete-extra again.";
    private const string FollowAgainAdvice = "To follow again, run the command with --force --delete-extra.";

    private static readonly Flag<string> Match = new(
        "--match", "PATTERN", "Copy only the keys that match this pattern, as in SCAN", Readers.SomeText, "*");
    private static readonly Flag<RedisDatabase?> Into = new(
        "--into-database", "NAME",
        "The Redis database in Flotilla that receives the database in the URL. Database 0 is the sharded database", Readers.Database, "0");
    private static readonly Toggle Force = new(
        "--force", "Copy even if the cluster already has records. Records with the same keys are overwritten");
    private static readonly Toggle DeleteExtra = new(
        "--delete-extra", "Delete the records in Flotilla that match the pattern but do not exist in Redis");
    private static readonly Toggle CompareOnly = new("--compare-only", "Only compare the two sides, without writing anything");
    private static readonly Toggle Follow = new(
        "--follow", "After the copy, keep applying the changes of Redis. Ctrl-C then checks whether it is safe to switch to Flotilla");
    private static readonly Flag<TimeSpan> QuietPeriod = new(
        "--quiet-period", "TIME", "With --follow: how long Redis must receive no writes in the final check",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromHours(1)), "1s");
    private static readonly Flag<TimeSpan> Tolerance = new(
        "--ttl-tolerance", "TIME", "Maximum difference between two expiry times that still count as equal",
        Readers.Time(TimeSpan.Zero, TimeSpan.FromDays(365)), "15s");
    private static readonly Flag<string> PasswordFile =
        new("--redis-password-file", "FILE", "File that contains the Redis password", Readers.SomeText);
    private static readonly Flag<string> Password = new(
        "--redis-password", "TEXT",
        "The Redis password. Prefer the variable FLOTILLA_REDIS_PASSWORD, because other users can read command lines",
        Readers.Text);
    private static readonly Flag<string> Authorities = new(
        "--redis-ca", "FILE", "CA certificate of the Redis server, for rediss:// [default: the CAs that this machine trusts]",
        Readers.SomeText);
    private static readonly Flag<string> Certificate = new(
        "--redis-cert", "FILE", "Client certificate for Redis. The private key is found in the same way as for --cert", Readers.SomeText);
    private static readonly Flag<string> TlsName = new(
        "--redis-tls-name", "NAME", "The name in the Redis server's certificate, if it differs from the host in the URL", Readers.SomeText);
    private static readonly Flag<TimeSpan> RedisTimeout = new(
        "--redis-timeout", "TIME", "Reconnect if Redis does not respond for this long",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromHours(1)), "10s");
    private static readonly Flag<long> MaxKey = new(
        "--max-key", "SIZE", "Maximum key size that the nodes accept", Readers.Size(1, ReplicaOptions.LongestKeyBytes), "4KiB");
    private static readonly Flag<long> MaxValue = new(
        "--max-value", "SIZE", "Maximum value size that the nodes accept", Readers.Size(1, ReplicaOptions.LongestValueBytes), "1MiB");
    private static readonly Flag<string> ProgressFile = new(
        "--progress-file", "FILE", "File in which to save the progress [default: redis-HOST-PORT-DATABASE.flotilla-progress]",
        Readers.SomeText);
    private static readonly Flag<TimeSpan> GiveUpAfter = new(
        "--give-up-after", "TIME", "Stop if nothing could be read or stored for this long",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(365)), "1m");

    private readonly Argument<string> _url = new("URL") { Description = RedisUrl.Form };

    public CopyRedisCommand()
        : base(
            "copy-redis",
            "Copies the keys of a running Redis or Redis Cluster with their expiry times, and then compares both sides. "
                + "To resume after an interruption, run the same command again. "
                + "The exit code is 7 if the sides differ, and 8 if they are equal except for Redis keys that can't be copied. "
                + "With --follow, it is 12 if Redis was still being written, or if a change may have been missed.",
            "flotilla copy-redis redis://127.0.0.1:6379", "copies all databases into an empty cluster",
            "flotilla copy-redis redis://127.0.0.1:6379 --follow", "copies, and then follows the changes until Ctrl-C",
            "flotilla copy-redis redis://127.0.0.1:6379 --force --delete-extra", "copies again, after the writers have stopped",
            "flotilla copy-redis rediss://ann@cache:6380/2 --redis-password-file pw --compare-only", "writes nothing")
    {
        Add(_url);
        Use(Match, Into, Force, DeleteExtra, CompareOnly, Follow, QuietPeriod, Tolerance);
        Use(PasswordFile, Password, Authorities, Certificate, TlsName, RedisTimeout, MaxKey, MaxValue, ProgressFile, GiveUpAfter);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        CheckCombinations(invocation);
        var url = RedisUrl.Parse(invocation.Argument(_url)!, ReadPassword(invocation));
        if (invocation.TryGet(TlsName, out var tlsName))
        {
            url = url with { TlsNames = [tlsName] };
        }

        var tls = ReadCertificates(invocation, url);
        var progressPath = invocation.TryGet(ProgressFile, out var given) ? given
            : $"redis-{url.Address.Host}-{url.Address.Port}-{url.Database}.flotilla-progress";
        var clientOptions = CommonFlags.ClientOptions(invocation);
        await using var time = new ClusterTime(clientOptions, invocation.Warn);
        var retries = new CopyRetries(invocation.Shell, invocation.Get(GiveUpAfter)) { Time = time };

        // No idempotency keys, as in `load`, because writing the same value twice is harmless.
        var options = BulkPuts.Options(clientOptions, KeyWriter.Workers) with { ExactlyOnce = false, TimeProvider = time };
        using var client = new FlotillaClient(options with { WaitsForSpace = true });
        var status = await client.StatusAsync(retries.Stop);
        if (status.Document is not { ClusterId: var clusterId })
        {
            return CommonFlags.Explain(invocation, status.Outcome, status.Error);
        }

        if (invocation.Get(Follow))
        {
            return await FollowAsync(invocation, url, NewSource, client, time, retries);
        }

        var into = invocation.Get(Into) is { } database ? $" as database {database.Name}" : "";
        var copyName = $"{url} {invocation.Get(Match)}{into}";
        var attempts = new CopyAttempts(invocation, client, retries, () => NewSource(url, retries), copyName, progressPath);

        // The loop repeats only if Redis restarts, because a restart invalidates the cursor of the scan.
        while (true)
        {
            using var source = NewSource(url, retries);
            try
            {
                await retries.ReadAsync(() => time.StartAsync(retries.Stop));
                await source.OpenAsync();
                return Report(invocation, await attempts.CopyAndCompareAsync(source));
            }
            catch (CopyException restart) when (restart.IsRestart && !invocation.Get(DeleteExtra))
            {
                // Start over. With --delete-extra, the next clause ends the command instead: Redis may have lost keys in the restart, and
                // another attempt would delete their only remaining copies.
                retries.Say(restart.Message);
            }
            catch (Exception problem) when (problem is CopyException or OperationCanceledException)
            {
                retries.Say(problem is CopyException ? problem.Message : "interrupted");
                var advice = problem is CopyException { IsRestart: true } ? LostKeysAdvice : attempts.AdviceAfter(problem);
                if (advice is not null)
                {
                    await invocation.Shell.Err.WriteLineAsync(advice);
                }

                return problem is CopyException failure ? ExitCode.Of(failure.Kind) : ExitCode.Interrupted;
            }
        }

        RedisSource NewSource(RedisUrl server, CopyRetries retriesOfSource) => new(
            server, Encoding.UTF8.GetBytes(invocation.Get(Match)), invocation.Get(Into),
            address => new RedisLink(address, tls, invocation.Get(RedisTimeout), retriesOfSource))
        {
            ExpectsNewKeys = invocation.Get(Follow),
            TargetClusterId = clusterId,
        };
    }

    private static void CheckCombinations(Invocation invocation)
    {
        var follows = invocation.Get(Follow);
        if (invocation.Get(CompareOnly) && (follows || invocation.Get(DeleteExtra)))
        {
            throw new UsageException(
                $"{CompareOnly.Name} writes nothing, so it can't be combined with {(follows ? Follow : DeleteExtra).Name}");
        }

        if (follows && invocation.Get(Force) && !invocation.Get(DeleteExtra))
        {
            throw new UsageException(
                $"{Follow.Name} deletes the records that Redis does not have. To allow that with {Force.Name}, add {DeleteExtra.Name}");
        }

        if (follows && invocation.IsTyped(ProgressFile))
        {
            throw new UsageException($"{Follow.Name} can't resume an earlier run, so it can't be combined with {ProgressFile.Name}");
        }

        if (!follows && invocation.IsTyped(QuietPeriod))
        {
            throw new UsageException($"{QuietPeriod.Name} needs {Follow.Name}");
        }
    }

    private static async Task<int> FollowAsync(
        Invocation invocation, RedisUrl url, Func<RedisUrl, CopyRetries, RedisSource> newSource, FlotillaClient client, ClusterTime time,
        CopyRetries retries)
    {
        var follower = new Follower(url, new FollowOptions
        {
            Shell = invocation.Shell,
            Client = client,
            NewSource = newSource,
            MayOverwrite = invocation.Get(Force),
            MaxKeyBytes = invocation.Get(MaxKey),
            MaxValueBytes = invocation.Get(MaxValue),
            ToleranceMs = (long)invocation.Get(Tolerance).TotalMilliseconds,
            QuietPeriod = invocation.Get(QuietPeriod),
            RedisTimeout = invocation.Get(RedisTimeout),
            GiveUpAfter = invocation.Get(GiveUpAfter),
        });
        try
        {
            await retries.ReadAsync(() => time.StartAsync(retries.Stop));
            return Report(invocation, await follower.RunAsync());
        }
        catch (Exception problem) when (problem is CopyException or OperationCanceledException)
        {
            retries.Say(problem is CopyException ? problem.Message : "interrupted before it had caught up");
            if (problem is CopyException { IsRestart: true })
            {
                await invocation.Shell.Err.WriteLineAsync(LostKeysAdvice);
            }

            if (follower.HasWritten)
            {
                await invocation.Shell.Err.WriteLineAsync($"It is not safe to switch. {FollowAgainAdvice}");
            }

            return problem is CopyException failure ? ExitCode.Of(failure.Kind) : ExitCode.Interrupted;
        }
    }

    private static byte[]? ReadPassword(Invocation invocation)
    {
        if (!invocation.TryGet(PasswordFile, out var file))
        {
            return invocation.TryGet(Password, out var text) ? Encoding.UTF8.GetBytes(text) : null;
        }

        var password = File.ReadAllBytes(file).AsSpan().TrimEnd("\r\n"u8).ToArray();
        Secrets.Check(invocation.Shell, file, "password");
        return password;
    }

    private static Credentials? ReadCertificates(Invocation invocation, RedisUrl url)
    {
        var (ca, certificate) = (invocation.WrittenAnywhere(Authorities), invocation.WrittenAnywhere(Certificate));
        try
        {
            if (url.IsTls)
            {
                return Credentials.FromFiles(ca, certificate);
            }

            if ((ca ?? certificate ?? invocation.WrittenAnywhere(TlsName)) is not null)
            {
                throw new UsageException($"{Authorities.Name}, {Certificate.Name} and {TlsName.Name} need a URL with rediss://");
            }

            return null;
        }
        catch (CredentialsException problem)
        {
            throw new UsageException(problem.Message);
        }
    }

    private static int Report(Invocation invocation, CopyReport report)
    {
        var output = invocation.Shell.Out;
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(output, report);
        }
        else
        {
            // With --follow, the comparison may be hours old, and most deletions only repeat those of Redis.
            if (report.Verdict is null)
            {
                var deleted = report.Deleted > 0 ? $", deleted {report.Deleted:N0} that only Flotilla had" : "";
                output.WriteLine($"compared {Findings.ShowCount(report.Compared)}{deleted}");
            }

            // An inconclusive check has counted nothing, and "differences: 0" would suggest that both sides are equal.
            if (report.Verdict is not { Conclusive: false })
            {
                PrintFindings(output, "differences", report.Differences);
                PrintFindings(output, "can't be copied", report.NotCopied);
            }

            foreach (var warning in report.Warnings)
            {
                output.WriteLine($"warning: {warning}");
            }

            if (report.Verdict is { } verdict)
            {
                output.WriteLine(verdict.Safe ? $"safe to switch: {verdict.Reason}" : $"NOT safe to switch: {verdict.Reason}");
            }
        }

        return report switch
        {
            { Verdict.Conclusive: false } => ExitCode.NotSafeToSwitch,
            { Differences.Count: > 0 } => ExitCode.Differs,
            { NotCopied.Count: > 0 } => ExitCode.NotAllCopied,
            _ => ExitCode.Done,
        };
    }

    private static void PrintFindings(TextWriter output, string title, IReadOnlyList<Finding> findings)
    {
        output.WriteLine($"{title}: {findings.Sum(static finding => finding.Keys):N0}");
        foreach (var (reason, keys, examples) in findings)
        {
            output.WriteLine($"{keys,11:N0}  {reason}: {string.Join(' ', examples.Select(static key => $"\"{key}\""))}");
        }
    }

    // Copies and compares, and remembers how far earlier attempts got. Each restart of Redis causes another attempt. `copyName` identifies
    // this copy in the progress file.
    private sealed class CopyAttempts(
        Invocation invocation, FlotillaClient client, CopyRetries retries, Func<RedisSource> newSource, string copyName,
        string progressPath)
    {
        private Copier? _copier;
        private bool _hasCopied;

        // Advice on how to continue after a failure; null if nothing was done.
        public string? AdviceAfter(Exception problem)
        {
            if (_copier is { IsUnfinished: true })
            {
                return problem is CopyException { Kind: FailureKind.Permanent }
                    ? "Remove the cause, then run the same command again to continue."
                    : "Run the same command again to continue.";
            }

            return _hasCopied
                ? $"The keys are copied, but not compared. {CompareOnly.Name} compares, and {Force.Name} copies again."
                : null;
        }

        public async Task<CopyReport> CopyAndCompareAsync(RedisSource source)
        {
            var reader = new KeyReader(source, invocation.Get(MaxKey), invocation.Get(MaxValue));
            if (!invocation.Get(CompareOnly))
            {
                var started = invocation.Shell.Time.GetTimestamp();
                _copier = new Copier(source, reader, client, retries);

                // After an earlier attempt has copied the keys, the cluster is no longer empty.
                var mayOverwrite = invocation.Get(Force) || _hasCopied;
                await _copier.RunAsync(copyName, progressPath, mayOverwrite, isFinal: invocation.Get(DeleteExtra));
                _hasCopied = true;
                var seconds = invocation.Shell.Time.GetElapsedTime(started).TotalSeconds;
                await invocation.Shell.Err.WriteLineAsync($"copied {Findings.ShowCount(_copier.Copied)} in {seconds:0.0} s");
            }

            var target = await TargetState.ReadAsync(client, source, retries);
            var comparison = new Comparison(source, reader, client, retries, (long)invocation.Get(Tolerance).TotalMilliseconds);
            await comparison.RunAsync(invocation.Get(DeleteExtra));
            var warnings = await ReadBackAsync(source, target, comparison);
            return new CopyReport(
                _copier?.Copied ?? 0, comparison.Deleted, comparison.Compared, comparison.Differences.All, comparison.NotCopied.All)
            {
                Warnings = warnings,
            };
        }

        // A comparison can take hours. So this checks over new connections that the addresses still lead to the servers that were compared,
        // and that neither side has gained or lost keys meanwhile. It adds its findings to the comparison, and returns the warnings.
        private async Task<List<string>> ReadBackAsync(RedisSource compared, TargetState targetBefore, Comparison comparison)
        {
            using var source = newSource();
            await source.OpenAsync();
            await compared.CheckSameDataAsync(source);
            using var newClient = new FlotillaClient(client.Options);
            var target = await TargetState.ReadAsync(newClient, source, retries);
            target.ThrowIfOtherCluster(targetBefore);
            if (target.FindLossSince(targetBefore) is { } loss)
            {
                throw new CopyException($"the comparison is out of date: {loss}", FailureKind.Unavailable);
            }

            if (comparison.Differences.Keys == 0 && target.ReportEvictions(targetBefore, comparison.NotCopied).Count == 0)
            {
                var counts = new KeyCounts(source, newClient, retries) { RefusedIn = comparison.RefusedIn, MayHaveExpired = true };
                await counts.CompareAsync(comparison.Differences);
            }

            return await MissingFeatures.FindWarningsAsync(source, hasEvictingQuota: target.Caches.Count > 0);
        }
    }
}
