using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Queues;
using Flotilla.Client;
using Flotilla.Contracts.Queues;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla queue</c>.</summary>
internal sealed class QueueCommand : CliCommand
{
    private static readonly Flag<string> Prefix = new(
        "--prefix", "TEXT", "The application's key prefix (WithPrefix). Without it, list searches all keys", Readers.Text, "");

    // These flags decide which jobs are deleted, so no variable or config file can set them.
    private static readonly Flag<string> State = new(
        "--state", "STATE", "With jobs and purge: dead, waiting, delayed or running",
        Readers.OneOf("dead", "waiting", "delayed", "running"), "dead")
    {
        IsOnlyTyped = true,
    };

    private static readonly Flag<string> Job = new("--id", "ID", "Select only the job with this ID", Readers.SomeText)
    {
        IsOnlyTyped = true,
    };

    private static readonly Flag<int> Limit = new(
        "--limit", "N", "With jobs: print at most this many jobs", Readers.Number(1, int.MaxValue), "100");
    private static readonly Toggle Yes = new("--yes", "With purge: do not ask for confirmation");

    private readonly Argument<string> _step = new("STEP") { Description = "list, jobs, retry or purge" };
    private readonly Argument<string?> _queue = new("QUEUE") { Description = "The queue's name", Arity = ArgumentArity.ZeroOrOne };

    public QueueCommand()
        : base(
            "queue",
            "Shows the job queues of .NET applications, and retries or deletes their jobs. A job is dead if all its attempts failed.",
            "flotilla queue list", "shows each queue with its prefix, depth and age",
            "flotilla queue jobs emails --prefix shop/", "shows the dead jobs of the queue emails, with their errors",
            "flotilla queue jobs emails --id order-17", "shows one dead job with its payload and stack trace",
            "flotilla queue retry emails", "enqueues all dead jobs again",
            "flotilla queue purge emails --state waiting", "deletes all waiting jobs; asks first")
    {
        Add(_step);
        Add(_queue);
        Use(Prefix, State, Job, Limit, Yes);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var step = invocation.Argument(_step)!;
        var name = invocation.Argument(_queue);
        var prefix = invocation.Get(Prefix);
        CheckFlags(invocation, step);
        if ((QueueKeys.PrefixRefusal(prefix) ?? (name is null ? null : QueueKeys.NameRefusal(name))) is { } refusal)
        {
            throw new UsageException($"{refusal} For example: flotilla queue {step} emails --prefix shop/");
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        if (step is "list")
        {
            return await new QueueListing(invocation, client).PrintQueuesAsync(invocation.Has(Prefix) ? prefix : null, name);
        }

        var queue = name ?? throw new UsageException($"a queue is needed: flotilla queue {step} QUEUE");
        var jobs = new JobSelection(queue, JobKey.StateOf(invocation.Get(State))!.Value)
        {
            Prefix = prefix,
            Id = invocation.TryGet(Job, out var id) ? id : null,
        };
        return step switch
        {
            "jobs" => await new QueueListing(invocation, client).PrintJobsAsync(jobs, invocation.Get(Limit)),
            "retry" => await new QueueChange(invocation, client, jobs).RetryAsync(),
            _ => await new QueueChange(invocation, client, jobs).PurgeAsync(isConfirmed: invocation.Get(Yes)),
        };
    }

    private static void CheckFlags(Invocation invocation, string step)
    {
        Flag[] inapplicable = step switch
        {
            "list" => [State, Job, Limit, Yes],
            "jobs" => [Yes],
            "retry" => [State, Limit, Yes],
            "purge" => [Limit],
            _ => throw new UsageException($"there is no queue command '{step}': list, jobs, retry or purge"),
        };
        if (Array.Find(inapplicable, invocation.IsTyped) is { } flag)
        {
            throw new UsageException($"{flag.Name} does not apply to: flotilla queue {step}");
        }
    }
}
