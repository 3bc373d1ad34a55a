namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Splits an atomic batch whose keys are in several shards, for a two-phase commit. Each shard gets a <em>share</em>: the commands for its
/// keys. Share 0 goes to the <em>anchor</em>, the shard that runs last and stores the commit decision.
/// <para>Only the anchor returns the batch's result, even a failure. The reason is retries: if a committed batch is sent again, its own
/// writes may make its conditions fail at another shard. The client must still get the original result, which the anchor has stored.</para>
/// </summary>
internal sealed class AtomicDivision(List<Command> commands, Func<ReadOnlyMemory<byte>, int> shareOf) : Division
{
    private readonly List<int> _shareByCommand = commands.ConvertAll(command => shareOf(command.Key));
    private CommandResult?[]? _results;

    public override IReadOnlyList<CommandResult?> Results => _results ?? [];

    public override Command Share(int number) => Command.Atomic([.. commands.Where((_, i) => _shareByCommand[i] == number)]);

    // Copies the results of a share to the positions that its commands have in the whole batch. If the share has failed, the command at
    // fault gets the failure, and the other commands of the share get Ok. Always returns null, because the anchor answers the client.
    public override CommandResult? Prepared(int number, in CommandResult result)
    {
        var results = AtomicBatch.ResultsOf(in result);
        var failedAt = AtomicBatch.FailedAt(in result);
        var indexInShare = 0;
        _results ??= new CommandResult?[commands.Count];
        for (var i = 0; i < commands.Count; i++)
        {
            if (_shareByCommand[i] != number)
            {
                continue;
            }

            if (failedAt is null)
            {
                _results[i] = results[indexInShare];
            }
            else
            {
                _results[i] = failedAt == indexInShare ? result : CommandResult.Of(ResultCode.Ok);
            }

            indexInShare++;
        }

        return null;
    }
}
