using Flotilla.Extensions.Caching.Hybrid;

namespace Flotilla.Extensions.Tests;

public sealed class UnexplainedDeletionsTests
{
    [Theory]
    [InlineData("deletion", 0)]
    [InlineData("deletion wait wait", 1)]
    [InlineData("deletion reason wait", 0)]
    [InlineData("reason deletion wait", 0)]
    [InlineData("reason reason deletion deletion wait", 0)]
    [InlineData("deletion reason deletion wait", 1)]
    [InlineData("reason wait deletion wait", 1)]
    [InlineData("deletion write wait", 0)]
    [InlineData("reason write deletion wait", 0)]
    public void A_deletion_is_overdue_unless_it_meets_a_reason_or_a_new_value(string story, int expected)
    {
        var now = 0L;
        var overdue = 0;
        var deletions = new UnexplainedDeletions(() => now);
        foreach (var step in story.Split(' '))
        {
            switch (step)
            {
                case "deletion": deletions.NoteDeletion("a"); break;
                case "reason": deletions.NoteReason("a"); break;
                case "write": deletions.NoteWrite("a"); break;
                default: now += UnexplainedDeletions.WaitMs; break;
            }

            overdue += deletions.TakeOverdue().Count;
        }

        Assert.Equal(expected, overdue);
    }
}
