using System.CommandLine;
using System.Globalization;
using Flotilla.Backup;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Restoring;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Backups;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Load;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Primitives;
using Flotilla.Server;
using Flotilla.Shards.State;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla restore</c>.</summary>
internal sealed class RestoreCommand : CliCommand
{
    private static readonly Toggle Force = new(
        "--force", "Restore even if the cluster already has records. Records with the same keys are overwritten, and all others are kept");
    private static readonly Toggle SkipRefused = new(
        "--skip-refused", "Skip the records that the cluster can't accept, and restore the rest. The exit code is then 8");
    private static readonly Toggle Users = new(
        "--users",
        "Also restore users, with their permissions and tokens, and quotas. "
            + "They are listed first, and replace existing ones with the same names");
    private static readonly Toggle OnlyUsers = new("--only-users", "Restore what --users restores, but no records");
    private static readonly Toggle Yes = new("--yes", "Do not ask for confirmation before restoring users and quotas");
    private static readonly Flag<int> Clients =
        new("--clients", "N", "Number of batches to send concurrently", Readers.Number(1, 4096), "16");
    private static readonly Flag<TimeSpan> GiveUpAfter = new(
        "--give-up-after", "TIME", "Stop if nothing could be stored for this long",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(365)),
        "1m");

    private readonly Argument<string> _place = new("PLACE")
    {
        Description = "The backup to restore: a file, a folder (with a trailing /) for its newest backup, or - for a pipe. "
            + "A file or folder can also be in S3: s3://BUCKET/…",
    };

    public RestoreCommand()
        : base(
            "restore",
            "Restores a backup into a new cluster, which can have any number of nodes and shards. "
                + "The command first verifies the whole backup, and checks that the cluster can accept it. "
                + "Expiry times and idempotency keys are restored, but records get new versions.",
            "flotilla restore monday.flotilla", "restores into an empty cluster",
            "flotilla restore nightly/ --prefix orders/", "restores one prefix from the newest backup",
            "flotilla restore nightly/ --prefix orders/ --as-prefix old/", "restores under another prefix, next to the live records",
            "flotilla restore monday.flotilla --users", "also restores the users, after confirmation",
            "flotilla restore monday.flotilla --force", "overwrites existing records; also use it to retry after Ctrl-C")
    {
        Add(_place);
        Use(Force, SkipRefused);
        Use(SelectionFlags.All);
        Use(Users, OnlyUsers, Yes, Clients, GiveUpAfter);
        Use(S3Flags.ForReading);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        using var place = BackupPlace.Of(invocation, invocation.Argument(_place)!);
        var (clients, selection) = (invocation.Get(Clients), SelectionOf(invocation));
        var hasUsers = invocation.Get(Users) || invocation.Get(OnlyUsers);
        if (hasUsers && place.Store is null && !invocation.Get(Yes))
        {
            throw new UsageException("the backup is read from standard input, so you can't confirm its users there: add --yes");
        }

        using var backup = await place.OpenAsync(shell);
        using var check = new BackupReader(backup, selection, shell.Time);
        var found = await check.CheckAsync(new BackupOutput(invocation), shell.Stop);
        found.WarnOfTransactions(invocation.Warn);
        var users = hasUsers ? new BackedUpUsers(check.Users) : null;
        if (found.Records == 0 && !selection.IsAll)
        {
            await shell.Err.WriteLineAsync($"flotilla restore: {found.File} has no record for{SelectionFlags.TypedPart(invocation)}");
            return ExitCode.NotFound;
        }

        // No idempotency keys: no other client writes these records, so a repeated put does no harm. The time to live is also
        // computed again for each attempt. Keys for millions of records would only cost the cluster memory.
        using var client = new ClientTransport(
            new FlotillaClient(BulkPuts.Options(CommonFlags.ClientOptions(invocation), clients) with { ExactlyOnce = false }));
        if (!invocation.Get(Force) && !invocation.Get(OnlyUsers)
            && await RefuseRecordsAsync(invocation, client, selection.Destination) is { } taken)
        {
            return taken;
        }

        var config = await ConfigAsync(client, invocation.Get(GiveUpAfter), shell.Stop);
        if (config.Document is null)
        {
            return CommonFlags.Explain(invocation, config.Outcome, config.Error);
        }

        var target = await RestoreTarget.QueryAsync(client, config.Document, invocation.Warn, shell.Stop);
        if (users is not null && await RefuseUsersAsync(invocation, client, target, found, users) is { } refused)
        {
            return refused;
        }

        if (users is not null && invocation.Get(OnlyUsers))
        {
            return await RestoreUsersAsync(invocation, client, users);
        }

        if (await KeysToSkipAsync(invocation, target, backup, check) is not { } skipped)
        {
            return ExitCode.Failed;
        }

        await WarnOfQuotasAsync(invocation, client, selection.Destination, target.Capacity.Bytes);
        if ((selection is { IsAll: true, NewPrefix: null } || !await NewVersions.IsOwnAsync(client, backup, place.Store, shell.Stop))
            && await BeginNewVersionsAsync(invocation, client, selection, check.ModeEpoch) is { } unavailable)
        {
            return unavailable;
        }

        var restorer = new Restorer(client, clients, invocation.Get(GiveUpAfter), said => shell.Err.WriteLine($"flotilla restore: {said}"))
        {
            Target = target,
            Skipped = skipped,
            HasOnlyStrings = !check.Extremes.HasRedisTypes,
        };
        var exit = await WriteAsync(invocation, restorer, backup, check.Cover, found);
        if (exit is not (ExitCode.Done or ExitCode.NotAllCopied))
        {
            return exit;
        }

        if (users is not null)
        {
            var usersExit = await RestoreUsersAsync(invocation, client, users);
            return usersExit == ExitCode.Done ? exit : usersExit;
        }

        if (!selection.IsAll)
        {
            return exit; // A partial restore leaves the cluster's users and quotas unchanged.
        }

        if (UserChanges.QuotasIn(check.Users).All.Count > 0)
        {
            await shell.Err.WriteLineAsync("The quotas of the backup are not restored: use --only-users to restore them.");
        }

        if (Readers.IsHttps(invocation.WrittenAnywhere(CommonFlags.Endpoint)))
        {
            await shell.Err.WriteLineAsync("Users, their permissions and tokens are not restored: use --only-users to restore them.");
        }

        return exit;
    }

    /// <summary>Returns an exit code if the cluster is unavailable.</summary>
    private static async Task<int?> BeginNewVersionsAsync(Invocation invocation, IClusterTransport client, Selection selection, uint above)
    {
        // A copy under a new name must not end the watches of a cluster that is in use.
        if (selection.NewPrefix is not null)
        {
            await invocation.Shell.Err.WriteLineAsync(
                "flotilla restore: this backup is of another cluster. If clients of that cluster will use this one, "
                    + $"first run flotilla renew-versions --above {Math.Min(above, Renewal.MaxAbove)}. "
                    + "Otherwise versions that they hold may be issued again.");
            return null;
        }

        var (warning, failure) = await NewVersions.BeginAsync(client, above, invocation.Get(GiveUpAfter), invocation.Shell.Stop);
        if (warning is not null)
        {
            await invocation.Shell.Err.WriteLineAsync($"flotilla restore: {warning}");
        }

        return failure is { } problem ? CommonFlags.Explain(invocation, problem.Outcome, problem.Error) : null;
    }

    /// <summary>Waits for a cluster that is still starting.</summary>
    private static async Task<DocumentResult<ConfigDocument>> ConfigAsync(
        IClusterTransport client, TimeSpan timeout, CancellationToken stop)
    {
        var time = client.Options.TimeProvider;
        var started = time.GetTimestamp();
        while (true)
        {
            var config = await client.ConfigAsync(stop);
            if (config.Outcome != CallOutcome.Unavailable || time.GetElapsedTime(started) >= timeout)
            {
                return config;
            }
        }
    }

    /// <summary>
    /// Reports every record that the cluster would refuse. Returns the keys to leave out, or null if nothing may be written.
    /// </summary>
    private static async Task<HashSet<string>?> KeysToSkipAsync(
        Invocation invocation, RestoreTarget target, StoredBackup backup, BackupReader first)
    {
        var shell = invocation.Shell;
        var cover = first.Cover;
        var skips = invocation.Get(SkipRefused);
        var skipped = new HashSet<string>(StringComparer.Ordinal);
        using var check = new RestoreCheck(target, SelectionOf(invocation), shell.Time, (key, reason) =>
        {
            shell.Err.WriteLine($"flotilla restore: {Printable.Field(key)}: {reason}");
            if (skips)
            {
                skipped.Add(Convert.ToBase64String(key));
            }
        });
        if (!check.TryWithoutReading(first.Extremes, cover))
        {
            using var reader = check.ReaderOf(backup, cover, shell.Stop);
            await reader.CheckAsync(new BackupOutput(invocation), shell.Stop);
        }

        var refusesKeys = check.HasIdempotencyKeys && !target.MayWrite([]);
        if (refusesKeys)
        {
            await shell.Err.WriteLineAsync("flotilla restore: the backup's idempotency keys need permission to write all keys");
        }

        foreach (var shortage in target.Capacity.Shortages)
        {
            invocation.Warn(shortage);
        }

        if (target.Capacity.IsTooSmall)
        {
            await shell.Err.WriteLineAsync(
                "flotilla restore: the records do not fit. Nothing was written. Give these nodes more disk space, or restore a part.");
            return null;
        }

        if (skips || (check.Refused == 0 && !refusesKeys))
        {
            return skipped;
        }

        await shell.Err.WriteLineAsync(
            $"flotilla restore: {(check.Refused > 0 ? $"{check.Refused:N0} of {cover.Records:N0} records" : "they")} can't be restored. "
                + $"Nothing was written. Remove the causes above, or restore all else with {SkipRefused.Name}.");
        return null;
    }

    private static async Task WarnOfQuotasAsync(Invocation invocation, IClusterTransport client, Selection destination, long bytes)
    {
        var quotas = (await client.QuotasAsync(invocation.Shell.Stop)).Document?.Quotas ?? [];
        foreach (var quota in quotas.Where(quota => quota.Bytes + bytes > quota.MaxBytes && destination.Overlaps(quota.Prefix)))
        {
            var effect = quota.Evict ? "evicts restored records, and a collection that does not fit fails" : "holds up the restore";
            invocation.Warn(
                $"the backup is larger than the free space in the quota for {QuotaGrid.NameOf(quota.Prefix)}. "
                    + $"If the quota fills up, it {effect}. Raise it with flotilla quota set");
        }
    }

    private static async Task<int> WriteAsync(
        Invocation invocation, Restorer restorer, StoredBackup backup, SlotCover cover, BackupSummary found)
    {
        var shell = invocation.Shell;
        var started = shell.Time.GetTimestamp();
        var progress = new ProgressLine(shell, Math.Max(1, found.Records), 0);
        var restoring = Task.Run(() => restorer.RunAsync(backup, SelectionOf(invocation), cover, shell.Stop), CancellationToken.None);
        await progress.FollowAsync(restoring, () => (restorer.Restored, restorer.Restored + restorer.Expired));
        try
        {
            await restoring;
        }
        catch (Exception change) when (change is BackupDamagedException or FileNotFoundException or EndOfStreamException)
        {
            await shell.Err.WriteLineAsync(
                $"flotilla restore: {found.File} has changed since it was checked: {change.Message}. "
                    + $"{restorer.Restored} records were stored; delete them before you restore another backup.");
            return ExitCode.Failed;
        }

        return await ReportAsync(invocation, restorer, found, shell.Time.GetElapsedTime(started).TotalSeconds);
    }

    private static Selection SelectionOf(Invocation invocation)
    {
        var selection = SelectionFlags.Read(invocation);
        return (selection.IsAll && !invocation.IsTyped(SkipRefused)) || !invocation.Get(OnlyUsers)
            ? selection
            : throw new UsageException("--only-users restores no records: leave out the flags that choose them, and --skip-refused");
    }

    /// <summary>Returns an exit code if the cluster has records where the restore would write.</summary>
    private static async Task<int?> RefuseRecordsAsync(Invocation invocation, IClusterTransport client, Selection selection)
    {
        string? cursor = null;
        do
        {
            var listed = await client.ListAsync(selection.Prefix, cursor is null ? 1 : 1000, cursor, invocation.Shell.Stop);
            if (listed.Document is not { } page)
            {
                return CommonFlags.Explain(invocation, listed.Outcome, listed.Error);
            }

            if (page.Items.Select(RecordBytes.KeyOf).FirstOrDefault(key => selection.Has(key)) is { } key)
            {
                await invocation.Shell.Err.WriteLineAsync(
                    $"flotilla restore: this cluster holds records, such as {Printable.Field(key)}. Nothing was written. "
                        + "Restore into a new cluster (--endpoint) or beside these records (--as-prefix), "
                        + "or write over records with the same keys with --force.");
                return ExitCode.Failed;
            }

            cursor = page.Cursor;
        }
        while (cursor is not null);
        return null;
    }

    /// <summary>Says what was restored, and returns the exit code.</summary>
    private static async Task<int> ReportAsync(Invocation invocation, Restorer restorer, BackupSummary found, double seconds)
    {
        var shell = invocation.Shell;
        var skipped = restorer.Skipped.Count;
        var skipsNothing = skipped == 0 && !restorer.HasSkippedKeys;
        var complete = restorer.Failure is null && restorer.Restored + restorer.Expired + skipped == found.Records;
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, new RestoreReport(
                restorer.Restored, restorer.Expired, restorer.Repeated, restorer.IdempotencyKeys, Math.Round(seconds, 3),
                Math.Round(restorer.Restored / Math.Max(seconds, 0.001), 1),
                complete && skipsNothing, found.Content));
        }

        var extras = (restorer.IdempotencyKeys > 0 ? $", and {restorer.IdempotencyKeys:N0} idempotency keys" : "")
            + (restorer.IdempotencyKeysLeftOut > 0
                ? $", {restorer.IdempotencyKeysLeftOut:N0} idempotency keys left out, since the modes quorum and async keep none"
                : "")
            + (restorer.Expired > 0 ? $", {restorer.Expired} left out that have expired" : "")
            + (skipped > 0 ? $", {skipped:N0} left out that are refused" : "")
            + (restorer.HasSkippedKeys ? ", without the idempotency keys" : "")
            + (restorer.Repeated > 0 ? $", {restorer.Repeated} puts repeated after an unknown outcome" : "");
        await shell.Err.WriteLineAsync(string.Create(
            CultureInfo.InvariantCulture,
            $"{(complete ? "restored" : "stopped after")} {restorer.Restored:N0} of {found.Records:N0} records in "
                + $"{seconds:0.0} s ({restorer.Restored / Math.Max(seconds, 0.001):N0}/s){extras}, content {found.Content}"));
        if (complete)
        {
            return skipsNothing ? ExitCode.Done : ExitCode.NotAllCopied;
        }

        if (restorer.Failure is { } refusal)
        {
            await shell.Err.WriteLineAsync($"flotilla restore: {refusal.Message}");
            if (refusal.Kind == FailureKind.Permanent)
            {
                await shell.Err.WriteLineAsync("First remove that cause, or the next run stops there too.");
            }
        }

        await shell.Err.WriteLineAsync(
            "Run the same command with --force to do it again from the beginning: putting the same records twice does no harm.");
        return restorer.Failure is { } failure ? ExitCode.Of(failure.Kind) : ExitCode.Interrupted;
    }

    /// <summary>
    /// Shows which users would be restored, and asks for confirmation before anything is written. Returns an exit code if the restore must
    /// not continue.
    /// </summary>
    private static async Task<int?> RefuseUsersAsync(
        Invocation invocation, IClusterTransport client, RestoreTarget target, BackupSummary found, BackedUpUsers users)
    {
        var shell = invocation.Shell;
        if (!users.HasOnlyQuotas && await client.UsersAsync(shell.Stop) is { Document: null } failed)
        {
            return CommonFlags.Explain(invocation, failed.Outcome, failed.Error);
        }

        var refusal = (users.Count > 0 ? target.LevelRefusal("a user of the backup", users.Level) : null)
            ?? (users.Quotas.Count > 0 ? target.LevelRefusal("a quota of the backup", FormatLevel.Quotas) : null);
        if (refusal is not null)
        {
            await shell.Err.WriteLineAsync($"flotilla restore: {refusal}. Nothing was written.");
            return ExitCode.Failed;
        }

        await shell.Err.WriteLineAsync(
            $"{users.Count} users will be restored as they were at {found.BegunAt}, including anything revoked since:");
        foreach (var line in users.Lines(shell.Time.GetUtcNow()))
        {
            await shell.Err.WriteLineAsync(line);
        }

        foreach (var (prefix, maxBytes, evicts) in users.Quotas)
        {
            var effect = evicts ? "EVICTS records" : "refuses growth";
            await shell.Err.WriteLineAsync($"A quota will be restored: {QuotaGrid.NameOf(prefix)} {effect} at {ByteSize.Text(maxBytes)}.");
        }

        return invocation.Get(Yes) || await Consent.AskAsync(shell, "", "Nothing was written.") ? null : ExitCode.Failed;
    }

    private static async Task<int> RestoreUsersAsync(Invocation invocation, IClusterTransport client, BackedUpUsers users)
    {
        if (await users.RestoreAsync(client, invocation.Shell.Stop) is { } failure)
        {
            var exit = CommonFlags.Explain(invocation, failure.Outcome, failure.Error);
            await invocation.Shell.Err.WriteLineAsync("Not all users and quotas were restored. Run the command again with --only-users.");
            return exit;
        }

        await invocation.Shell.Err.WriteLineAsync(
            $"restored {users.Count} users{(users.Quotas.Count > 0 ? $" and {users.Quotas.Count} quotas" : "")}");
        return ExitCode.Done;
    }
}
