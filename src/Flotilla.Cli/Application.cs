using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Invocation;
using System.CommandLine.Parsing;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Machines.Real;
using Flotilla.Node;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli;

/// <summary>Reads the command line and runs the command.</summary>
internal static class Application
{
    private const int BrokenPipeErrno = 32; // EPIPE

    private static readonly ParserConfiguration Parsing = new()
    {
        // `put k @x` stores "@x", and `-5` is a value, not a bundle of flags.
        ResponseFileTokenReplacer = null,
        EnablePosixBundling = false,
    };

    /// <summary>Runs a command line. Never throws for a mistake of the user.</summary>
    public static async Task<int> RunAsync(IReadOnlyList<string> arguments, Shell shell)
    {
        try
        {
            var exit = await DispatchAsync(arguments, shell);
            await shell.Out.FlushAsync(CancellationToken.None);
            return exit;
        }
        catch (UsageException problem)
        {
            await shell.Err.WriteLineAsync($"flotilla: {problem.Message}");
            return ExitCode.Usage;
        }
        catch (StoreException problem)
        {
            await shell.Err.WriteLineAsync($"flotilla: {problem.Message}");
            return ExitCode.Of(problem.Kind);
        }
        catch (BackupDamagedException damage) when (damage.File is var (path, bytes))
        {
            await shell.Err.WriteLineAsync(
                $"flotilla: {path} can't be used: {damage.What} (byte {damage.Offset} of {bytes}). "
                    + "Nothing was written. Use another backup, or another copy of this one.");
            return ExitCode.Failed;
        }
        catch (NodeFailedException problem)
        {
            await shell.Err.WriteLineAsync($"flotilla: {problem.Message}");
            return ExitCode.Failed;
        }
        catch (OperationCanceledException) when (shell.Stop.IsCancellationRequested)
        {
            await shell.Err.WriteLineAsync("interrupted");
            return ExitCode.Interrupted;
        }
        catch (IOException problem) when (IsBrokenPipe(problem))
        {
            // The reader of our output has closed the pipe, as in `flotilla scan | head`.
            return ExitCode.Done;
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            await shell.Err.WriteLineAsync($"flotilla: {problem.Message}");
            return ExitCode.Failed;
        }
    }

    /// <summary>All commands, in the order that help shows.</summary>
    public static Command MakeRoot()
    {
        // A RootCommand would take the name under which the process was started. That may also be a command, such as "worker".
        var root = new Command("flotilla", "Flotilla: a sharded, strongly consistent key-value store.");

        // Only these two spellings: `/h` and `-?` may be keys or values.
        root.Add(new HelpOption("--help", "-h") { Description = "Shows help", Recursive = true });
        root.Add(new VersionOption("--version") { Description = "Shows the version" });
        var config = CommonFlags.Config.MakeOption();
        config.Recursive = true;
        root.Add(config);
        foreach (var command in CommandList.Make())
        {
            root.Add(command);
        }

        return root;
    }

    /// <summary>Reads a command line, and runs nothing.</summary>
    internal static ParseResult Parse(IReadOnlyList<string> arguments) => CommandLineParser.Parse(MakeRoot(), arguments, Parsing);

    private static async Task<int> DispatchAsync(IReadOnlyList<string> arguments, Shell shell)
    {
        foreach (var argument in arguments)
        {
            ExactText.Check(argument, ExactText.Arguments);
        }

        // `flotilla help put` works as in other programs.
        if (arguments is ["help" or "version", ..])
        {
            arguments = [.. arguments.Skip(1), $"--{arguments[0]}"];
        }

        var parse = Parse(arguments);
        var root = parse.RootCommandResult.Command;
        var commands = root.Subcommands.OfType<CliCommand>().ToList();
        switch (parse.Action)
        {
            case HelpAction:
                await Help.WriteAsync(parse, shell, shell.Out);
                return ExitCode.Done;
            case not null and not ParseErrorAction: // The only other action is that of --version.
                await shell.Out.WriteLineAsync($"flotilla {Version}");
                return ExitCode.Done;
            default:
                break;
        }

        if (parse.Errors.Count > 0 || parse.CommandResult.Command is not CliCommand command
            || Refusal.MisspeltFlag(parse, arguments) is not null)
        {
            return await RefuseAsync(parse, root, arguments, shell);
        }

        // This variable chooses how sockets are polled. It has no flag, so the check of the flags below does not cover it.
        if (Pollers.RefusalOf(shell.Env.Find(Pollers.Variable)) is { } refusal)
        {
            throw new UsageException(refusal);
        }

        // The environment and the configuration file may also hold settings for other commands.
        Flag[] flagsOfAllCommands = [.. commands.SelectMany(c => c.Flags), CommonFlags.Config];
        var invocation = new Invocation(parse, shell, arguments, flagsOfAllCommands);
        invocation.Check(command.Flags);
        WarnOfAmbiguousNumbers(invocation, command.Flags);
        try
        {
            return await command.RunAsync(invocation);
        }
        catch (RefusedException refused)
        {
            return CommonFlags.Explain(invocation, CallOutcome.Failed, refused.Error);
        }
    }

    /// <summary>
    /// Warns about a duration or size such as 3.600, in which the user may have meant a thousands separator. This is only a warning,
    /// because scripts that print three decimals do mean a fraction.
    /// </summary>
    private static void WarnOfAmbiguousNumbers(Invocation invocation, IEnumerable<Flag> flags)
    {
        var durationsAndSizes = flags.Where(static flag => flag is Flag<TimeSpan> or Flag<TimeSpan?> or Flag<long> or Flag<(long, long)>);
        foreach (var flag in durationsAndSizes)
        {
            if (invocation.WrittenAnywhere(flag) is { } text && ThousandsPoint.Find(text) is { } number)
            {
                invocation.Shell.Err.WriteLine(
                    $"flotilla: {flag.Name}: {number} is read as the fraction {ThousandsPoint.Fraction(number)}. "
                    + $"If you mean {ThousandsPoint.Whole(number)}, leave out the point");
            }
        }
    }

    /// <summary>The version of this program.</summary>
    private static string Version => typeof(Application).Assembly.GetName().Version?.ToString(3) ?? "0.0.0";

    private static async Task<int> RefuseAsync(ParseResult parse, Command root, IReadOnlyList<string> arguments, Shell shell)
    {
        var command = parse.CommandResult.Command;
        if (ReferenceEquals(command, root))
        {
            if (arguments.Count == 0)
            {
                await Help.WriteAsync(parse, shell, shell.Err);
                return ExitCode.Usage;
            }

            // The user probably meant the first word that is not a flag as the command.
            var word = parse.UnmatchedTokens.FirstOrDefault(t => !t.StartsWith('-'))
                ?? (parse.UnmatchedTokens.Count > 0 ? parse.UnmatchedTokens[0] : null);
            shell.Tell(word is null
                ? "flotilla: a command is needed (flotilla --help shows all)"
                : $"flotilla: {Refusal.NoCommand(word, [.. root.Subcommands.Select(c => c.Name)])} (flotilla --help shows all)");
            return ExitCode.Usage;
        }

        shell.Tell(
            $"flotilla {command.Name}: {Refusal.MisspeltFlag(parse, arguments) ?? Refusal.Of(parse)} "
                + $"(flotilla {command.Name} --help shows all)");
        return ExitCode.Usage;
    }

    private static bool IsBrokenPipe(IOException problem) =>
        problem.HResult == BrokenPipeErrno
        || problem.InnerException is System.Net.Sockets.SocketException { ErrorCode: BrokenPipeErrno }
        || problem.Message.Contains("Broken pipe", StringComparison.Ordinal);
}
