using System.CommandLine;
using System.Diagnostics;
using Flotilla.Backup;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Restoring;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Backups;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Primitives;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary>
/// The flags, the prompt and the final message of <c>flotilla restore</c>. <see cref="RestoreRun"/> does the work, and
/// <see cref="RestoreChecks"/> lists what it checks before it writes.
/// </summary>
internal sealed class RestoreCommand : CliCommand
{
    private const string HowToRepeat =
        "Run the same command with --force to do it again from the beginning: putting the same records twice does no harm.";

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
        var clientOptions = CommonFlags.ClientOptions(invocation);
        await using var time = new ClusterTime(clientOptions, invocation.Warn);
        var options = OptionsOf(invocation, time);
        var restoresUsers = options.Scope != RestoreScope.Records;
        var readsFromPipe = place.Store is null;
        if (restoresUsers && readsFromPipe && !invocation.Get(Yes))
        {
            throw new UsageException("the backup is read from standard input, so you can't confirm its users there: add --yes");
        }

        using var backup = await place.OpenAsync(shell);
        var restore = new RestoreRun(options, new BackupOutput(invocation), time, shell.Stop);
        var outcome = await restore.RunAsync(
            backup, place.Store, () => Connect(clientOptions with { TimeProvider = time }, options.Workers));
        var exit = Explain(invocation, outcome);
        var hasRestoredAllRecords = (exit is ExitCode.Done or ExitCode.NotAllCopied) && options.Selection.IsAll;

        // A cluster that is reached with TLS probably has users.
        if (hasRestoredAllRecords && !restoresUsers && Readers.IsHttps(invocation.WrittenAnywhere(CommonFlags.Endpoint)))
        {
            await shell.Err.WriteLineAsync("Users, their permissions and tokens are not restored: use --only-users to restore them.");
        }

        return exit;
    }

    private static RestoreOptions OptionsOf(Invocation invocation, ClusterTime time)
    {
        var selection = SelectionFlags.Read(invocation);
        if (invocation.Get(OnlyUsers) && (!selection.IsAll || invocation.IsTyped(SkipRefused)))
        {
            throw new UsageException("--only-users restores no records: leave out the flags that choose them, and --skip-refused");
        }

        return new RestoreOptions
        {
            Scope = ScopeOf(invocation),
            Selection = selection,
            Overwrites = invocation.Get(Force),
            SkipsRefused = invocation.Get(SkipRefused),
            Workers = invocation.Get(Clients),
            GiveUpAfter = invocation.Get(GiveUpAfter),
            StartClock = time.StartAsync,
            ConfirmUsers = (users, backup) => ConfirmUsersAsync(invocation, users, backup, time.GetUtcNow()),
        };
    }

    private static RestoreScope ScopeOf(Invocation invocation)
    {
        if (invocation.Get(OnlyUsers))
        {
            return RestoreScope.Users;
        }

        return invocation.Get(Users) ? RestoreScope.RecordsAndUsers : RestoreScope.Records;
    }

    private static ClientTransport Connect(FlotillaClientOptions options, int workers)
    {
        // No idempotency keys: no other client writes these records, so a repeated put does no harm. The time to live is also
        // computed again for each attempt. Idempotency keys for millions of records would only cost the cluster memory.
        var bulkOptions = BulkPuts.Options(options, workers) with { ExactlyOnce = false, WaitsForSpace = true };
        return new ClientTransport(new FlotillaClient(bulkOptions));
    }

    /// <summary>Lists the users and quotas that would be restored, and asks for confirmation unless <c>--yes</c> is given.</summary>
    private static async Task<bool> ConfirmUsersAsync(Invocation invocation, BackedUpUsers users, BackupSummary backup, DateTimeOffset now)
    {
        var shell = invocation.Shell;
        await shell.Err.WriteLineAsync(
            $"{users.Count} users will be restored as they were at {backup.BegunAt}, including anything revoked since:");
        foreach (var line in users.Lines(now))
        {
            await shell.Err.WriteLineAsync(line);
        }

        foreach (var (prefix, maxBytes, evicts) in users.Quotas)
        {
            var effect = evicts ? "EVICTS records" : "refuses growth";
            await shell.Err.WriteLineAsync($"A quota will be restored: {QuotaGrid.NameOf(prefix)} {effect} at {ByteSize.Text(maxBytes)}.");
        }

        if (users.KeyspaceEvents is { } setting)
        {
            await shell.Err.WriteLineAsync($"The Redis setting notify-keyspace-events will be restored: {Printable.Field(setting)}");
        }

        return invocation.Get(Yes) || await Consent.AskAsync(shell, "", "Nothing was written.");
    }

    /// <summary>Prints why a restore has failed, if it has, and returns the exit code.</summary>
    private static int Explain(Invocation invocation, RestoreOutcome outcome)
    {
        var error = invocation.Shell.Err;
        switch (outcome)
        {
            case RestoreOutcome.Complete:
                return ExitCode.Done;
            case RestoreOutcome.CompleteWithoutRefused:
                return ExitCode.NotAllCopied;
            case RestoreOutcome.Refused refused:
                return Explain(invocation, refused.Reason);
            case RestoreOutcome.RenewalFailed failed:
                return CommonFlags.Explain(invocation, failed.Outcome, failed.Error);
            case RestoreOutcome.Interrupted:
                error.WriteLine(HowToRepeat);
                return ExitCode.Interrupted;
            case RestoreOutcome.WriteFailed { Failure: var failure }:
                error.WriteLine($"flotilla restore: {failure.Message}");
                if (failure.Kind == FailureKind.Permanent)
                {
                    error.WriteLine("First remove that cause, or the next run stops there too.");
                }

                error.WriteLine(HowToRepeat);
                return ExitCode.Of(failure.Kind);
            case RestoreOutcome.BackupChanged changed:
                error.WriteLine(
                    $"flotilla restore: {changed.File} has changed since it was checked: {changed.Problem}. "
                        + $"{changed.Restored} records were stored; delete them before you restore another backup.");
                return ExitCode.Failed;
            case RestoreOutcome.UsersFailed failed:
                var exit = CommonFlags.Explain(invocation, failed.Outcome, failed.Error);
                error.WriteLine("Not all users and quotas were restored. Run the command again with --only-users.");
                return exit;
            default:
                throw new UnreachableException($"There is no message for {outcome}.");
        }
    }

    /// <summary>Prints why the checks have refused a restore, and returns the exit code.</summary>
    private static int Explain(Invocation invocation, RestoreRefusal refusal)
    {
        var notWritten = $"can't be restored. Nothing was written. Remove the causes above, or restore all else with {SkipRefused.Name}.";
        return refusal switch
        {
            RestoreRefusal.RequestFailed failed => CommonFlags.Explain(invocation, failed.Outcome, failed.Error),
            RestoreRefusal.UsersNotConfirmed => ExitCode.Failed, // The prompt has already said that nothing was written.
            RestoreRefusal.NothingSelected empty =>
                Fail($"{empty.File} has no record for{SelectionFlags.TypedPart(invocation)}", ExitCode.NotFound),
            RestoreRefusal.DestinationNotEmpty existing => Fail(
                $"this cluster holds records, such as {Printable.Field(existing.Key)}. Nothing was written. "
                    + "Restore into a new cluster (--endpoint) or beside these records (--as-prefix), "
                    + "or write over records with the same keys with --force."),
            RestoreRefusal.FormatLevelTooLow level => Fail($"{level.Explanation}. Nothing was written."),
            RestoreRefusal.NotEnoughSpace =>
                Fail("the records do not fit. Nothing was written. Give these nodes more disk space, or restore a part."),
            RestoreRefusal.RecordsRefused records => Fail($"{records.Count:N0} of {records.Selected:N0} records {notWritten}"),
            RestoreRefusal.IdempotencyKeysRefused => Fail($"they {notWritten}"), // The line before names the idempotency keys.
        };

        int Fail(string message, int exit = ExitCode.Failed)
        {
            invocation.Shell.Err.WriteLine($"flotilla restore: {message}");
            return exit;
        }
    }
}
