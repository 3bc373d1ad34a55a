using System.CommandLine;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla put</c>.</summary>
internal sealed class PutCommand : CliCommand
{
    private static readonly Flag<TimeSpan> Ttl = new("--ttl", "TIME", "The record expires after this time", ExpireCommand.ReadLife);
    private static readonly Toggle KeepExpiry = new(
        "--keep-expiry", "Keep the record's existing expiry. --ttl then applies only if the record has none");
    private static readonly Flag<string> IfVersion = new(
        "--if-version", "VERSION", "Write only if the record has this version (compare-and-swap)", Readers.SomeText);
    private static readonly Toggle IfAbsent = new("--if-absent", "Write only if the record does not exist");
    private static readonly Flag<string> FromFile = new(
        "--file", "FILE", "Read the value from a file (- for standard input)", Readers.SomeText);

    private readonly Argument<string> _key = new("KEY") { Description = "The key" };
    private readonly Argument<string?> _value = new("VALUE")
    {
        Description = "The value. It may begin with a dash. If it looks like a flag, put `--` before it",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public PutCommand()
        : base(
            "put",
            "Stores a value under a key. Prints OK and the record's version.",
            "flotilla put hello world", "stores a value",
            "flotilla put counter -5", "a value may begin with a dash",
            "flotilla put k -- --ttl", "arguments after -- are never treated as flags",
            "flotilla put photo --file cat.jpg", "stores a file",
            "flotilla put hello you --if-version 1.0.42.0", "writes only if the version matches; exit code 4 otherwise",
            "flotilla put session xyz --ttl 30m", "expires after half an hour")
    {
        Add(_key);
        Add(_value);
        Use(Ttl, KeepExpiry, IfVersion, IfAbsent, FromFile);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Argument FreeText => _value;

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var key = KeyArgument.Read(invocation, _key);
        var text = invocation.Argument(_value);
        if (text is not null && !invocation.EndsFlags && SimilarFlag(text) is { } suggestion)
        {
            throw new UsageException(
                $"'{text}' looks like the flag {suggestion}. To store this text: {ShellLine.Of("flotilla put", key, text)}");
        }

        var fromFile = invocation.TryGet(FromFile, out var file);
        var hasValue = text is not null;
        if (fromFile == hasValue)
        {
            throw new UsageException(
                fromFile ? "either VALUE or --file is needed, not both" : "a VALUE is needed (or --file): flotilla put KEY VALUE");
        }

        var options = new PutOptions
        {
            IfAbsent = invocation.Get(IfAbsent),
            IfVersion = invocation.TryGet(IfVersion, out var version) ? VersionText.Check(version) : null,
            TimeToLive = invocation.TryGet(Ttl, out var ttl) ? ttl : null,
            KeepExpiry = invocation.Get(KeepExpiry),
        };
        if (options is { IfAbsent: true, IfVersion: not null })
        {
            throw new UsageException("--if-absent and --if-version can't be used together");
        }

        var value = fromFile ? await ReadAsync(file, invocation.Shell) : Encoding.UTF8.GetBytes(text!);

        // For a Redis collection, `get` prints only a summary. Storing that summary would look like a copy, but lose the elements.
        if (ShownValue.IsSummary(value))
        {
            invocation.Shell.Tell($"failed: the value {TypeNotice.OnlySummary} (wrong_type)");
            return ExitCode.Failed;
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var result = await client.PutAsync(Encoding.UTF8.GetBytes(key), value, options, invocation.Shell.Stop);
        return Report(invocation, key, result);
    }

    /// <summary>Prints the record's new version or the error. Returns the exit code.</summary>
    public static int Report(Invocation invocation, string key, WriteResult result)
    {
        if (result.Outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, new PutResponse(key, null, result.Version ?? ""));
        }
        else
        {
            invocation.Shell.Out.WriteLine($"OK {result.Version}");
        }

        return ExitCode.Done;
    }

    /// <summary>The flag that the user probably meant by a value such as <c>--tll=5s</c>; null if there is none.</summary>
    private string? SimilarFlag(string value)
    {
        if (!value.StartsWith("--", StringComparison.Ordinal))
        {
            return null;
        }

        var name = value.Split('=', ':')[0];
        return Suggestions.Nearest(name, Options.Select(static option => option.Name));
    }

    private static async Task<byte[]> ReadAsync(string file, Shell shell)
    {
        if (!string.Equals(file, "-", StringComparison.Ordinal))
        {
            return await File.ReadAllBytesAsync(file, shell.Stop);
        }

        using var all = new MemoryStream();
        await shell.StdIn().CopyToAsync(all, shell.Stop);
        return all.ToArray();
    }
}
