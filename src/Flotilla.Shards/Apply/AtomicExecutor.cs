using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Runs an <see cref="AtomicBatch"/>. Its commands are plain commands that read and write a set of uncommitted changes. If one command
/// fails, all the changes are dropped.
/// <para>The batch may also be one shard's portion of a transaction over several shards. The <em>anchor</em> is the shard that decides such
/// a transaction. Its step carries the results from the other shards, with a null for each command that is its own.</para>
/// </summary>
internal sealed class AtomicExecutor(EntryContext entry, PlainExecutor plain)
{
    public CommandResult Execute(List<Command> commands, in CommandTerms terms, Destination destination)
    {
        var resultsOfOtherShards = destination.Step?.Results ?? [];
        var spansSlots = destination.Step is not null;

        // An encoded result leaves out its version if that was already named. In one slot all results have the version of the batch. Across
        // slots the versions differ, so none counts as named at the start.
        var namedVersion = spansSlots ? Version.None : terms.Version;
        var results = new EncodedWriter(commands.Count);
        var nextOwnCommand = 0;
        for (var index = 0; index < Math.Max(resultsOfOtherShards.Count, commands.Count); index++)
        {
            // Take the result from another shard if there is one at this index, and otherwise run the next of this shard's own commands.
            if (resultsOfOtherShards.ElementAtOrDefault(index) is not { } result)
            {
                result = ExecuteOne(commands[nextOwnCommand], in terms, spansSlots);
                nextOwnCommand++;
            }

            if (result.Code is not (ResultCode.Ok or ResultCode.NotFound))
            {
                entry.Changes.Clear();
                return AtomicBatch.Failed(in result, index);
            }

            AtomicBatch.Write(results, in result, ref namedVersion);
        }

        destination.Commit(entry.Changes, terms.Version);
        return new CommandResult(ResultCode.Ok, terms.Version, results.ToArray());
    }

    private CommandResult ExecuteOne(in Command command, in CommandTerms termsOfBatch, bool spansSlots)
    {
        var version = spansSlots ? entry.Machine.InSlotOf(command.Key.Span, termsOfBatch.Version) : termsOfBatch.Version;
        return plain.Execute(in command, new CommandTerms(version, termsOfBatch.NowMs), entry.Changes);
    }
}
