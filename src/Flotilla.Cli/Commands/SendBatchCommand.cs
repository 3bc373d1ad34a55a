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
            var whole = await client.AtomicAsync(commands, shell.Stop);
            if (whole.Outcome != CallOutcome.Ok)
            {
                return CommonFlags.Explain(invocation, whole.Outcome, whole.Error);
            }

            results = whole.Results;
        }
        else
        {
            results = await client.BatchAsync(commands, cancel: shell.Stop);
        }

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

        var worst = OutcomesBySeverity.First(outcome => outcome == CallOutcome.Ok || results.Any(result => result.Outcome == outcome));
        if (results.FirstOrDefault(result => result.Outcome == worst).Error is { } error)
        {
            await shell.Out.FlushAsync(shell.Stop);

            // The usual explanation may say that nothing was written, which is certain only if no command but a get has succeeded.
            var mayHaveWritten = ops.Zip(results).Any(static done => done.First != "get" && done.Second.Outcome == CallOutcome.Ok);
            if (!mayHaveWritten)
            {
                return CommonFlags.Explain(invocation, worst, error);
            }

            await shell.Err.WriteLineAsync(DescribeFailures(results));

            // The exit code for "unavailable" promises that nothing was written, so that a script may run the whole batch again.
            return worst == CallOutcome.Unavailable ? ExitCode.Failed : ExitCode.Of(worst);
        }

        return ExitCode.Done;
    }

    /// <summary>Reports the commands that failed in a batch where others succeeded.</summary>
    private static string DescribeFailures(IReadOnlyList<BatchResult> results)
    {
        const string perhaps = "may or may not have been done";
        var unknown = Clause(static outcome => outcome == CallOutcome.Unknown, perhaps, perhaps);
        var missing = Clause(static outcome => outcome is not (CallOutcome.Ok or CallOutcome.Unknown), "was not done", "were not done");
        return $"{unknown}{missing}the others stand.";

        // Counts the commands with some outcomes. `one` and `several` are the singular and the plural of what happened to them.
        string Clause(Func<CallOutcome, bool> which, string one, string several)
        {
            // A few reasons are enough, because standard output has every result.
            const int shown = 3;
            var some = results.Index().Where(result => which(result.Item.Outcome)).ToArray();
            var reasons = some.Take(shown).Select(static result => $"command {result.Index + 1}: {Reason(result.Item.Error!)}");
            var list = string.Join("; ", some.Length > shown ? reasons.Append("…") : reasons);
            return some.Length == 0 ? "" : $"{some.Length} of {results.Count} commands {(some.Length == 1 ? one : several)} ({list}); ";
        }
    }

    // The server's "Nothing was written" is about one command. Beside successful commands it would mislead.
    private static string Reason(CallError error) => $"{error.Message.Split(" Nothing was ")[0].TrimEnd('.')} ({error.Code})";

    /// <summary>
    /// Reads the JSON values one by one. Returns null if all are valid, otherwise what is wrong with the value after
    /// <paramref name="commands"/>.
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
                    var one = BatchInput.Of(command);
                    commands.Add(one.ToCommand());
                    ops.Add(one.Op!);
                }
            }

            return null;
        }
        catch (JsonException broken)
        {
            return broken.Message.Split(" Path: ")[0].Split(" LineNumber: ")[0].TrimEnd('.');
        }
        catch (FormatException wrong)
        {
            return wrong.Message;
        }
    }
}
