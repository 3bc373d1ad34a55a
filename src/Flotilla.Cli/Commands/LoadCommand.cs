using System.CommandLine;
using System.Globalization;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Load;
using Flotilla.Cli.Output;
using Flotilla.Client;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla load</c>: imports records. A regular file is first checked as a whole, so that a bad line is found before anything is
/// stored. A checkpoint in a progress file lets an interrupted load resume.
/// </summary>
internal sealed class LoadCommand : CliCommand
{
    private static readonly Flag<string> Format = new(
        "--format", "tsv|json|csv", "The format of the file [default: detected from the file's name and first line]",
        Readers.OneOf("tsv", "json", "csv"));
    private static readonly Flag<string> Encoding = new(
        "--encoding", "NAME",
        "The file's encoding, such as windows-1252, if it is not UTF-8 and has no byte-order mark. Use bytes to store the bytes unchanged",
        InputText.TryName);
    private static readonly Flag<int> Clients =
        new("--clients", "N", "Number of batches to send concurrently", Readers.Number(1, 4096), "16");
    private static readonly Flag<string> ProgressFile = new(
        "--progress-file", "FILE",
        "File in which to save the progress [default: FILE.flotilla-progress; none for standard input]",
        Readers.SomeText);
    private static readonly Toggle SkipBad = new("--skip-bad", "Report bad lines and continue");
    private static readonly Toggle LastWins = new(
        "--last-wins", "If a key appears several times with different values, store the last one instead of reporting a bad line");
    private static readonly Toggle ExactlyOnce = new("--exactly-once", "The same as --last-wins, since idempotency keys are the default");
    private static readonly Toggle AtLeastOnce = new(
        "--at-least-once",
        "Write without idempotency keys, which is much faster in the modes quorum and async. "
            + "Use this only if no other client writes the same keys");
    private static readonly Toggle AllowKeysOnly = new(
        "--allow-keys-only", "Load a table or an etcd export in which no record has a value, and store empty values");
    private static readonly Flag<Expiry> LeaseTtl = new(
        "--lease-ttl", "TIME", "The TTL for keys that had a lease in etcd, or never. Without this flag, such keys are bad records",
        Lifetime.TryReadFlag);
    private static readonly Flag<TimeSpan> GiveUpAfter = new(
        "--give-up-after", "TIME", "Stop if nothing could be stored for this long",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(365)), "1m");

    private readonly Argument<string> _file = new("FILE") { Description = "The input file, or - for standard input" };

    public LoadCommand()
        : base(
            "load",
            "Imports records from a file. The file can contain key<TAB>value lines, JSON {\"key\":…,\"value\":…}, a Consul or etcd "
                + "export, or CSV with the columns key and value. To resume after an interruption, run the same command again.",
            "flotilla load words.tsv", "imports the file and shows a progress bar",
            "flotilla load words.tsv", "resumes after Ctrl-C",
            "flotilla scan --output json | flotilla load - --endpoint http://other:3000", "copies one cluster into another",
            "flotilla load dump.jsonl --skip-bad --clients 256", "reports bad lines and continues")
    {
        Add(_file);
        Use(Format, Encoding, Clients, ProgressFile, SkipBad, LastWins, ExactlyOnce, AtLeastOnce, AllowKeysOnly, LeaseTtl, GiveUpAfter);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var file = invocation.Argument(_file)!;
        RecordFormat? format = invocation.TryGet(Format, out var chosen) ? Enum.Parse<RecordFormat>(chosen, ignoreCase: true) : null;
        var encoding = invocation.TryGet(Encoding, out var name) ? name : null;
        var clients = invocation.Get(Clients);
        var skipBad = invocation.Get(SkipBad);
        var timeout = invocation.Get(GiveUpAfter);
        var choices = new LoadChoices(
            LastWins: invocation.Get(LastWins) || invocation.Get(ExactlyOnce),
            LeaseExpiry: invocation.TryGet(LeaseTtl, out var leaseExpiry) ? leaseExpiry : null);
        var usesKeys = !invocation.Get(AtLeastOnce);
        if (choices.LastWins && !usesKeys)
        {
            throw new UsageException("--last-wins and --exactly-once need idempotency keys: leave out --at-least-once");
        }

        var clientOptions = CommonFlags.ClientOptions(invocation) with { WaitsForSpace = true };
        await using var time = new ClusterTime(clientOptions, invocation.Warn);
        var options = BulkPuts.Options(clientOptions, clients) with { ExactlyOnce = usesKeys, IsBulk = true, TimeProvider = time };
        using var client = new FlotillaClient(options);

        // A pipe can be read only once, even if it has a file name (`load <(zcat …)`).
        await using var input = file is "-" ? shell.StdIn() : Open(file);
        var isSeekable = file is not "-" && input.CanSeek;
        var defaultPath = isSeekable ? file + ".flotilla-progress" : null;
        var progressPath = invocation.TryGet(ProgressFile, out var given) ? given : defaultPath;
        var progress = new ProgressFile(progressPath, client);
        var (checkpoint, outcome, error) = await progress.ReadAsync(shell.Stop);
        if (outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, outcome, error);
        }

        var started = shell.Time.GetTimestamp();
        var totalRecords = 0L;
        if (isSeekable)
        {
            if (!checkpoint.FitsBeginning(input))
            {
                throw FileChanged(file, progressPath);
            }

            var check = new FileCheck(input, file, encoding, checkpoint.Line, choices);
            format = await CheckAsync(check, format, input, shell);
            totalRecords = check.Records;
            if (check.Bad is { } bad && !skipBad)
            {
                var problem = string.Create(CultureInfo.InvariantCulture, $"{check.Unit} {bad.Line}: {bad.Problem}");
                await ReportBadFileAsync(invocation, problem, checkpoint.Line);
                return ExitCode.Failed;
            }

            // The rest of the file has no duplicate keys, so the load need not look for them again.
            choices = check.Bad is null ? choices with { LastWins = true } : choices;
        }

        using var reader = await RecordReader.OpenAsync(input, file, format, encoding, shell.Stop);
        if (!invocation.Get(AllowKeysOnly) && await reader.CountKeysOnlyAsync(shell.Stop) is > 0 and var keys)
        {
            throw KeysOnly(keys);
        }

        using var records = new RecordCheck(choices, reader.Unit);
        if (!await checkpoint.GoToAsync(reader, records, shell.Stop))
        {
            throw FileChanged(file, progressPath);
        }

        if (checkpoint.Line > 0)
        {
            await shell.Err.WriteLineAsync(string.Create(
                CultureInfo.InvariantCulture,
                $"resuming after {reader.Unit} {checkpoint.Line} "
                    + $"({checkpoint.Records:N0} records are done; remove {progressPath} to start over)"));
        }

        var acks = new AckTracker(new LoadPosition(checkpoint.Line, checkpoint.Records, reader.Digest));
        var bar = new ProgressLine(shell, totalRecords, checkpoint.Records);
        var loader = new Loader(client, time, clients, skipBad, timeout, warning => bar.Say($"flotilla load: {warning}"));
        var loading = loader.RunAsync(reader, records, acks, shell.Stop);
        await ShowAndSaveProgressAsync(loading, acks, bar, progress, shell.Time);
        await loading;
        foreach (var remark in reader.Remarks)
        {
            await shell.Err.WriteLineAsync($"flotilla load: {remark}");
        }

        var complete = loader.Failure is null && !shell.Stop.IsCancellationRequested;
        var seconds = shell.Time.GetElapsedTime(started).TotalSeconds;
        var report = new LoadReport(
            acks.Acknowledged, loader.Bad, loader.Repeated, checkpoint.Line, Math.Round(seconds, 3),
            Math.Round(acks.Acknowledged / Math.Max(seconds, 0.001), 1), complete, loader.Expired);
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, report);
        }

        await shell.Err.WriteLineAsync($"{Describe(report, reader.Unit)}, read as {reader.Form}");
        if (complete)
        {
            progress.Delete();
            return ExitCode.Done;
        }

        if (loader.Failure is { } failure)
        {
            await shell.Err.WriteLineAsync($"flotilla load: {failure.Message}");
        }

        await shell.Err.WriteLineAsync(HowToContinue(savesProgress: progressPath is not null, acks.Done.Line, reader.Unit));
        return loader.Failure is { } stopped ? ExitCode.Of(stopped.Kind) : ExitCode.Interrupted;
    }

    /// <summary>Reports a bad line that was found before this run stored anything.</summary>
    private static async Task ReportBadFileAsync(Invocation invocation, string problem, long resumedAfterLine)
    {
        if (CommonFlags.Json(invocation))
        {
            var nothingLoaded = new LoadReport(0, 0, 0, resumedAfterLine, 0, 0, Complete: false, 0);
            Json.WriteLine(invocation.Shell.Out, nothingLoaded);
        }

        var more = resumedAfterLine > 0 ? " more" : "";
        await invocation.Shell.Err.WriteLineAsync($"flotilla load: {problem}. Nothing{more} was stored. {Loader.Remedy}");
    }

    /// <summary>The advice after an incomplete load. <paramref name="unit"/> is the word for a line in the input's format.</summary>
    private static string HowToContinue(bool savesProgress, long lastStoredLine, string unit)
    {
        if (!savesProgress)
        {
            return "The progress was not saved. With --progress-file FILE, a load from standard input "
                + "can continue after an interruption. Putting the same records again does no harm.";
        }

        if (lastStoredLine == 0)
        {
            return "Run the same command again to start over.";
        }

        return string.Create(
            CultureInfo.InvariantCulture, $"Everything up to {unit} {lastStoredLine} is stored. Run the same command again to continue.");
    }

    private static IOException FileChanged(string file, string? progressFile) =>
        new($"{file} has changed since {progressFile} was written. To load it from the beginning, delete {progressFile}.");

    private static IOException KeysOnly(int keys) => new(string.Create(
        CultureInfo.InvariantCulture,
        $"the input has keys but no values ({keys:N0} read), as after `etcdctl get --keys-only`. Nothing was stored. "
        + $"Export it again with its values, or use --allow-keys-only to store empty values."));

    private static string Describe(LoadReport report, string unit)
    {
        var extras = (report.Bad > 0 ? $", {report.Bad} bad {unit}s skipped" : "")
            + (report.Expired > 0 ? $", {report.Expired} left out that have expired" : "")
            + (report.Repeated > 0 ? $", {report.Repeated} puts repeated after an unknown outcome" : "");
        var how = report.Complete ? "loaded" : "stopped after";
        return string.Create(
            CultureInfo.InvariantCulture, $"{how} {report.Records:N0} records in {report.Seconds:0.0} s ({report.PerSecond:N0}/s){extras}");
    }

    /// <summary>Checks the whole file while it shows a progress line. Returns the format with which to read the file.</summary>
    private static async Task<RecordFormat?> CheckAsync(FileCheck check, RecordFormat? format, Stream input, Shell shell)
    {
        // Runs on another thread, because reading a cached file never yields, and would block the progress line.
        var progress = new ProgressLine(shell, input.Length, 0, "checking: ");
        var checking = Task.Run(() => check.RunAsync(format, shell.Stop), CancellationToken.None);
        await progress.FollowAsync(checking, () => (check.Records, input.Position));
        if (check.Remark is { } remark)
        {
            await shell.Err.WriteLineAsync($"flotilla load: {remark}");
        }

        return await checking;
    }

    /// <summary>Updates the progress line until the load ends. Saves the checkpoint about once a second, and at the end.</summary>
    private static async Task ShowAndSaveProgressAsync(
        Task loading, AckTracker acks, ProgressLine line, ProgressFile progress, TimeProvider time)
    {
        var savedAt = time.GetTimestamp();
        await line.FollowAsync(loading, () => (acks.Acknowledged, acks.Done.Records), async () =>
        {
            if (time.GetElapsedTime(savedAt) > TimeSpan.FromSeconds(1))
            {
                savedAt = time.GetTimestamp();
                await progress.SaveAsync(acks.Done);
            }
        });
        await progress.SaveAsync(acks.Done);
    }

    /// <summary>Opens a file for sequential reading.</summary>
    public static FileStream Open(string file)
    {
        try
        {
            return new FileStream(
                file, FileMode.Open, FileAccess.Read, FileShare.ReadWrite, 1, FileOptions.Asynchronous | FileOptions.SequentialScan);
        }
        catch (Exception problem) when (problem is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new IOException($"there is no file {file}", problem);
        }
        catch (UnauthorizedAccessException problem)
        {
            throw new IOException($"{file} can't be read: it is a directory, or you have no permission", problem);
        }
    }
}
