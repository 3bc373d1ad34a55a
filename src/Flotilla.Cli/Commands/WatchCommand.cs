using System.CommandLine;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla watch</c>.</summary>
internal sealed class WatchCommand : CliCommand
{
    private static readonly Flag<string> Prefix = new("--prefix", "TEXT", "Watch only keys with this prefix", Readers.Text);
    private static readonly Flag<string> From = new(
        "--from", "CURSOR", "Resume after this cursor, instead of starting from now", Readers.SomeText);
    private static readonly Flag<int> Count = new("--count", "N", "Exit after this many changes", Readers.Number(1, int.MaxValue));

    private readonly Argument<string?> _key = new("KEY") { Description = "The key [default: all keys]", Arity = ArgumentArity.ZeroOrOne };

    public WatchCommand()
        : base(
            "watch",
            "Prints changes to records as they happen. Each line has the event (put, delete or expire), key, value and version. "
                + "If a node fails, the command reconnects to another node without losing events.",
            "flotilla watch --prefix user/", "watches all keys that begin with user/, until Ctrl-C",
            "flotilla watch hello --output json", "watches one key; each JSON line includes a cursor",
            "flotilla watch --from AV2lW8cJ…", "resumes where an earlier watch stopped")
    {
        Add(_key);
        Use(Prefix, From, Count);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var json = CommonFlags.Json(invocation);
        var remaining = invocation.TryGet(Count, out var count) ? count : int.MaxValue;
        var types = new TypeNotice(shell);
        using var watch = StartWatch(invocation);
        try
        {
            await foreach (var change in watch.ReadAsync(shell.Stop))
            {
                Write(shell, change, json, types);
                await shell.Out.FlushAsync(CancellationToken.None);
                remaining--;
                if (remaining == 0)
                {
                    break;
                }
            }
        }
        catch (OperationCanceledException) when (shell.Stop.IsCancellationRequested)
        {
            // Ctrl-C is the normal way to end a watch.
        }
        catch (WatchEndedException e) when (string.Equals(e.Error.Code, "compacted", StringComparison.Ordinal))
        {
            shell.Err.WriteLine(
                $"the cursor is too old (compacted): {e.Error.Message} Some events are lost. "
                + "Read the records again (flotilla scan), then watch without --from.");
            return ExitCode.Failed;
        }
        catch (WatchEndedException e)
        {
            PrintResumeCursor(shell, watch);
            return CommonFlags.Explain(invocation, e.Outcome, e.Error);
        }

        PrintResumeCursor(shell, watch);
        return ExitCode.Done;
    }

    private FlotillaWatch StartWatch(Invocation invocation)
    {
        var options = CommonFlags.ClientOptions(invocation);
        var from = invocation.TryGet(From, out var cursor) ? cursor : null;
        var hasPrefix = invocation.TryGet(Prefix, out var prefix);
        if (invocation.Argument(_key) is null)
        {
            return FlotillaWatch.Prefix(options, Encoding.UTF8.GetBytes(prefix ?? ""), from);
        }

        return hasPrefix
            ? throw new UsageException("watch takes a KEY or --prefix, not both")
            : FlotillaWatch.Key(options, Encoding.UTF8.GetBytes(KeyArgument.Read(invocation, _key!)), from);
    }

    private static void Write(Shell shell, WatchedChange change, bool json, TypeNotice types)
    {
        var record = change.Record;
        if (json)
        {
            Json.WriteLine(
                shell.Out,
                new WatchLine(
                    change.Kind, record.Key, record.KeyBase64, record.Value, record.ValueBase64, record.Type, record.Version,
                    change.Cursor));
            return;
        }

        types.Printed(RecordBytes.KeyOf(record), record.Type);
        var key = Printable.Field(RecordBytes.KeyOf(record));
        var value = Printable.Field(RecordBytes.ValueOf(record));
        shell.Out.WriteLine(
            shell.OutIsTerminal
                ? $"{change.Kind,-6}  {key,-24}  {value,-24}  {record.Version}"
                : $"{change.Kind}\t{key}\t{value}\t{record.Version}");
    }

    private static void PrintResumeCursor(Shell shell, FlotillaWatch watch)
    {
        if (watch.Cursor is { } cursor)
        {
            shell.Err.WriteLine($"to resume from here: --from {cursor}");
        }
    }
}

/// <summary>A change as a JSON line.</summary>
internal sealed record WatchLine(
    string Event, string? Key, string? KeyBase64, string? Value, string? ValueBase64, string? Type, string Version, string Cursor);
