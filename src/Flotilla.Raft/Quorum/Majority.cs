namespace Flotilla.Raft.Quorum;

/// <summary>The state of a vote count.</summary>
public enum VoteResult
{
    /// <summary>Not decided yet.</summary>
    Pending = 0,

    /// <summary>A majority said yes.</summary>
    Won = 1,

    /// <summary>A majority can no longer be reached.</summary>
    Lost = 2,
}

/// <summary>
/// The arithmetic of majorities (Raft paper, section 5.2): any two majorities of the same voters share a voter. Joint consensus
/// counts each of its two halves separately.
/// </summary>
public static class Majority
{
    /// <summary>The size of a majority of <paramref name="voters"/>.</summary>
    public static int Of(int voters) => voters / 2 + 1;

    /// <summary>The count of a vote among <paramref name="voters"/>.</summary>
    public static VoteResult Count(int voters, int yes, int no)
    {
        if (yes >= Of(voters))
        {
            return VoteResult.Won;
        }

        var possibleYes = voters - no;
        return possibleYes < Of(voters) ? VoteResult.Lost : VoteResult.Pending;
    }

    /// <summary>
    /// The highest value that a majority has reached, given the value of each voter. Sorts <paramref name="values"/> in place.
    /// </summary>
    public static T Reached<T>(Span<T> values)
        where T : IComparable<T>
    {
        values.Sort();
        return values[values.Length - Of(values.Length)];
    }
}
