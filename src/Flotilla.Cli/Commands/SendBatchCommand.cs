using System.CommandLine;
using System.Globalization;
using System.Text.Json;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla batch</c>.</summary>
internal sealed class SendBatchCommand : CliCommand
{
    private const int MaxCommands = 10_000;
    private static readonly Toggle Atomic = new("--atomic", "Apply all commands or none of them");

    // The most severe outcome comes first. The exit code is that of the first outcome in this list that occurred.
    private static readonly CallOutcome[] OutcomesBySeverity =
    [
        CallOutcome.Unknown, CallOutcome.Unavailable, CallOutcome.Failed, CallOutcome.VersionMismatch, CallOutcome.NotFound, CallOutcome.Ok,
    ];

    private readonly Argument<string> _file =
        new("FILE") { Description = "The file with the commands, or - for standard input", DefaultValueFactory = static _ => "-" };

    public SendBatchCommand()
        : base(
            "batch",
            "Runs a batch of up to 10,000 commands. The input is either JSON lines such as {\"op\":\"put\",\"key\":…,\"value\":…}, or the "
                + "request body of POST /batch. The output has one line per command, with ok or the error, the version and the value.",
            "flotilla batch orders.jsonl", "runs the commands in a file",
            "echo '{\"op\":\"increment\",\"key\":\"visits\",\"increment\":1}' | flotilla batch -", "reads the commands from standard input",
            "flotilla batch orders.jsonl --output json", "prints the results as JSON lines")
    {
        Add(_file);
        Use(Atomic);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var file = invocation.Argument(_file)!;
        using var input = new MemoryStream();
        await using (var source = file is "-" ? shell.StdIn() : LoadCommand.Open(file))
        {
            await source.CopyToAsync(input, shell.Stop);
        }

        if (Read(input.GetBuffer().AsSpan(0, (int)input.Length), out var commands, out var ops, out var isAtomic) is { } problem)
        {
            await shell.Err.WriteLineAsync($"flotilla batch: command {commands.Count + 1}: {problem}. Nothing was sent.");
            return ExitCode.Failed;
        }

        if (commands.Count > MaxCommands)
        {
            await shell.Err.WriteLineAsync(string.Create(CultureInfo.InvariantCulture,
                $"flotilla batch: {commands.Count:N0} commands; a batch has at most {MaxCommands:N0}. Nothing was sent."));
            return ExitCode.Failed;
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        IReadOnlyList<BatchResult> results;
        if (isAtomic || invocation.Get(Atomic))
        {
            var transaction = await client.AtomicAsync(commands, shell.Stop);
            if (transaction.Outcome != CallOutcome.Ok)
            {
                return CommonFlags.Explain(invocation, transaction.Outcome, transaction.Error);
            }

            results = transaction.Results;
        }
        else
        {
            results = await client.BatchAsync(commands, cancel: shell.Stop);
        }

        PrintResults(invocation, ops, results);
        return await ExplainFailuresAsync(invocation, ops, results);
    }

    private static void PrintResults(Invocation invocation, List<string> ops, IReadOnlyList<BatchResult> results)
    {
        var shell = invocation.Shell;
        var json = CommonFlags.Json(invocation);
        var types = new TypeNotice(shell);
        foreach (var (op, result) in ops.Zip(results))
        {
            if (json)
            {
                Json.WriteLine(shell.Out, BatchOutput.Of(op, result));
            }
            else
            {
                types.Printed("a result"u8, result.Type);
                var value = Printable.Field(result.Value.Span);
                shell.Out.WriteLine($"{result.Error?.Code ?? "ok"}\t{result.Version}\t{value}".TrimEnd('\t'));
            }
        }
    }

    /// <summary>Explains on standard error why commands have failed, if any have. Returns the exit code.</summary>
    private static async Task<int> ExplainFailuresAsync(Invocation invocation, List<string> ops, IReadOnlyList<BatchResult> results)
    {
        var shell = invocation.Shell;
        var worst = OutcomesBySeverity.First(outcome => outcome == CallOutcome.Ok || results.Any(result => result.Outcome == outcome));
        if (results.FirstOrDefault(result => result.Outcome == worst).Error is not { } error)
        {
            return ExitCode.Done;
        }

        await shell.Out.FlushAsync(shell.Stop);

        // The usual explanation may say that nothing was written. That is certain only if gets are the only commands that succeeded.
        var mayHaveWritten = ops.Zip(results, static (op, result) => op != "get" && result.Outcome == CallOutcome.Ok).Contains(true);
        if (!mayHaveWritten)
        {
            return CommonFlags.Explain(invocation, worst, error);
        }

        await shell.Err.WriteLineAsync(DescribeFailures(results));

        // The exit code for "unavailable" promises that nothing was written, so that a script may run the whole batch again.
        return worst == CallOutcome.Unavailable ? ExitCode.Failed : ExitCode.Of(worst);
    }

    /// <summary>Reports the commands that failed in a batch where others succeeded.</summary>
    private static string DescribeFailures(IReadOnlyList<BatchResult> results)
    {
        const string uncertain = "may or may not have been done";
        var unknown = Clause(static outcome => outcome == CallOutcome.Unknown, uncertain, uncertain);
        var notDone = Clause(static outcome => outcome is not (CallOutcome.Ok or CallOutcome.Unknown), "was not done", "were not done");
        return $"{unknown}{notDone}the others stand.";

        // A clause such as "2 of 9 commands were not done (reasons); " for the commands whose outcome matches. Empty if there are none.
        string Clause(Func<CallOutcome, bool> matches, string singular, string plural)
        {
            // A few reasons are enough, because standard output has every result.
            const int maxReasons = 3;
            var matching = results.Index().Where(result => matches(result.Item.Outcome)).ToArray();
            var reasons = matching.Take(maxReasons).Select(static result => $"command {result.Index + 1}: {Reason(result.Item.Error!)}");
            var list = string.Join("; ", matching.Length > maxReasons ? reasons.Append("…") : reasons);
            var verb = matching.Length == 1 ? singular : plural;
            return matching.Length == 0 ? "" : $"{matching.Length} of {results.Count} commands {verb} ({list}); ";
        }
    }

    // The server's "Nothing was written" is about one command. Beside successful commands it would mislead.
    private static string Reason(CallError error) => $"{error.Message.Split(" Nothing was ")[0].TrimEnd('.')} ({error.Code})";

    /// <summary>
    /// Parses the input. Returns null if it is valid. Otherwise returns what is wrong with the first invalid command, and
    /// <paramref name="commands"/> has the commands before it. <paramref name="ops"/> has each command's operation, such as "put".
    /// </summary>
    private static string? Read(ReadOnlySpan<byte> input, out List<BatchCommand> commands, out List<string> ops, out bool isAtomic)
    {
        (commands, ops, isAtomic) = ([], [], false);
        var reader = new Utf8JsonReader(input, new JsonReaderOptions { AllowMultipleValues = true });
        try
        {
            while (reader.Read())
            {
                var value = JsonSerializer.Deserialize(ref reader, BatchInputJson.Default.JsonElement);
                foreach (var command in BatchInput.CommandsOf(value, ref isAtomic))
                {
                    var parsed = BatchInput.Of(command);
                    commands.Add(parsed.ToCommand());
                    ops.Add(parsed.Op!);
                }
            }

            return null;
        }
        catch (JsonException broken)
        {
            // Drop the position that the JSON parser appends. The caller reports the number of the command instead.
            return broken.Message.Split(" Path: ")[0].Split(" LineNumber: ")[0].TrimEnd('.');
        }
        catch (FormatException wrong)
        {
            return wrong.Message;
        }
    }
}
