using System.CommandLine;
using System.Globalization;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla incr</c>.</summary>
internal sealed class IncrCommand : CliCommand
{
    private static readonly Flag<TimeSpan> Ttl =
        new("--ttl", "TIME", "Set this time to live if the counter has no expiry yet", ExpireCommand.ReadLife) { IsOnlyTyped = true };

    private readonly Argument<string> _key = new("KEY")
    {
        Description = "The key of the counter, whose value is a decimal integer. A missing record counts as 0",
    };
    private readonly Argument<string?> _delta = new("N")
    {
        Description = "The number to add; may be negative [default: 1]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public IncrCommand()
        : base(
            "incr",
            "Atomically adds to a counter and prints the new value.",
            "flotilla incr visits", "adds one",
            "flotilla incr stock -3", "subtracts three",
            "flotilla incr rate/ann --ttl 1m", "the counter expires one minute after the first call")
    {
        Add(_key);
        Add(_delta);
        Use(Ttl);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var key = KeyArgument.Read(invocation, _key);
        var json = CommonFlags.Json(invocation);
        long delta = 1;
        if (invocation.Argument(_delta) is { } text
            && !long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out delta))
        {
            throw new UsageException($"N: a whole number is needed, not '{text}'");
        }

        TimeSpan? life = invocation.TryGet(Ttl, out var ttl) ? ttl : null;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var result = await client.IncrementAsync(Encoding.UTF8.GetBytes(key), delta, life, invocation.Shell.Stop);
        if (result.Outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (json)
        {
            Json.WriteLine(invocation.Shell.Out, new IncrementDocument(key, result.Value));
        }
        else
        {
            invocation.Shell.Out.WriteLine(result.Value);
        }

        return ExitCode.Done;
    }
}
